# The image for people with a builder: `podman build -t tidemill .` or `docker build -f Containerfile -t tidemill .`
# Its files are the ones that `cargo xtask image` packs without one, because the same command lays them out.
# That command builds the binaries with the `dist` profile.
FROM rust:1.95-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev binutils ca-certificates && rm -rf /var/lib/apt/lists/*
WORKDIR /source
# What `--version` names: the context has no checkout.
ARG TIDEMILL_COMMIT
COPY . .
RUN cargo xtask image --root /image

FROM scratch
COPY --from=build /image/ /
ENV PATH=/usr/bin
USER 65532:65532
WORKDIR /
ENTRYPOINT ["/usr/bin/tidemill"]
LABEL org.opencontainers.image.title="Tidemill" org.opencontainers.image.licenses="Apache-2.0"
