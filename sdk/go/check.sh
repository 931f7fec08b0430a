#!/usr/bin/env bash
# Checks the formatting, the generated stubs and go vet, and runs the tests. TIDEMILL_BIN names the binary, and DIR holds temporary files.
set -euo pipefail
[[ $# == 1 ]] || { echo "usage: sdk/go/check.sh DIR" >&2; exit 2; }
mkdir -p "$1"
GOTMPDIR=$(realpath "$1")
export GOTMPDIR
[[ ${TIDEMILL_BIN:-} != */* ]] || TIDEMILL_BIN=$(realpath "$TIDEMILL_BIN")
cd "$(dirname "${BASH_SOURCE[0]}")"

unformatted=$(gofmt -l .)
[[ -z $unformatted ]] || { echo "error: run gofmt -w on: $unformatted" >&2; exit 1; }
# A failed download continues from what has arrived.
go mod download || go mod download || go mod download
./generate.sh --check
go vet ./...
go test -count=1 -vet=off .
