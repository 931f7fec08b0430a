# Builds the files of a release. A maintainer downloads and publishes them.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  dist:
    runs-on: ubuntu-24.04
    # The image takes its C library from the system that builds it. This is the Debian release of the Containerfile.
    container: rust:bookworm
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the cross compiler
        run: |
          dpkg --add-architecture arm64
          apt-get update
          apt-get install -y --no-install-recommends crossbuild-essential-arm64 libc6:arm64 libgcc-s1:arm64
          rustup toolchain install
          rustup target add aarch64-unknown-linux-gnu
      - name: Install the tools that build the client libraries
        run: apt-get install -y --no-install-recommends python3-venv default-jdk-headless maven nodejs npm
      - run: cargo xtask dist --architectures amd64,arm64 --repository "$IMAGE_REPOSITORY" --output target/release-files
        env:
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY || 'tidemill' }}
      - uses: actions/upload-artifact@v7
        with:
          name: tidemill-${{ github.ref_name }}
          path: target/release-files
          if-no-files-found: error
