# docker build -f Containerfile -t tidemill .
# The image has the builder's architecture. Its files are laid out by `cargo xtask image`, which also works without a builder.
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev binutils ca-certificates && rm -rf /var/lib/apt/lists/*
WORKDIR /source
# What `--version` names: the context has no checkout.
ARG TIDEMILL_COMMIT
# `release` is quick to build. Use `dist` for production.
ARG PROFILE=release
COPY . .
# A laptop's virtual machine has many cores and little memory: use no huge pages, and at most one compiler for each 1.5 GB.
RUN jobs=$(awk -v cores="$(nproc)" '/^MemTotal:/ { n = int($2 / 1500000); print (n < 1 ? 1 : n < cores ? n : cores) }' /proc/meminfo) \
    && CARGO_BUILD_JOBS=$jobs MALLOC_CONF=thp:default cargo xtask image --profile "$PROFILE" --root /image

FROM scratch
COPY --from=build /image/ /
ENV PATH=/usr/bin
USER 65532:65532
WORKDIR /
ENTRYPOINT ["/usr/bin/tidemill"]
LABEL org.opencontainers.image.title="Tidemill" org.opencontainers.image.licenses="Apache-2.0 AND BSD-2-Clause AND BSD-3-Clause AND GPL-3.0-or-later WITH GCC-exception-3.1 AND ISC AND LGPL-2.1-or-later AND MIT AND MPL-2.0 AND Unicode-3.0 AND Zlib"
