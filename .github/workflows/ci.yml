name: CI

on: pull_request

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    # Not in a container, because the tests start a Kubernetes cluster of their own.
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # .ci/run uses any Go that it finds, and the runner's own may be too old.
      - uses: actions/setup-go@v6
        with:
          go-version-file: sdk/go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          # The run leaves files that belong to root.
          post-cleanup: none
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run
