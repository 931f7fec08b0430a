#!/usr/bin/env bash
# Runs the tests of the library and of the HTTP service with the oldest and the newest gRPC and protobuf that the module allows.
# It then tests the OpenTelemetry module.
# TIDEMILL_BIN names the binary, and DIR gets a copy of the sources for each run.
set -euo pipefail
[[ $# == 1 ]] || { echo "usage: sdk/go/hosts/check.sh DIR" >&2; exit 2; }
mkdir -p "$1"
dir=$(realpath "$1")
export GOTMPDIR=$dir
[[ ${TIDEMILL_BIN:-} != */* ]] || TIDEMILL_BIN=$(realpath "$TIDEMILL_BIN")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

modules=(google.golang.org/grpc google.golang.org/protobuf google.golang.org/genproto/googleapis/rpc)
for versions in oldest newest; do
    copy=$dir/$versions
    rm -rf "$copy"
    mkdir "$copy"
    cp -r go.mod go.sum README.md ./*.go tidemillv1 tidemilltest hosts "$copy/"
    # Go never selects a version below the one in go.mod, so those are the oldest.
    [[ $versions == oldest ]] || go -C "$copy" get "${modules[@]/%/@upgrade}"
    echo "$versions: $(go -C "$copy" list -mod=mod -m "${modules[@]}" | paste -sd,)"
    go -C "$copy" test -mod=mod -count=1 -vet=off .
    cp "$copy/go.sum" "$copy/hosts/"
    go -C "$copy/hosts" vet -mod=mod ./...
    go -C "$copy/hosts" test -count=1 -vet=off ./...
done
go -C tidemillotel test -count=1 .
