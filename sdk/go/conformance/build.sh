#!/usr/bin/env bash
# Installs the library as a module into a project in DIR, and builds DIR/run.
set -euo pipefail
[[ $# == 1 ]] || { echo "usage: sdk/go/conformance/build.sh DIR" >&2; exit 2; }
mkdir -p "$1"
dir=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
module=$(go list -m)

# A Go module is its source tree. The project gets a copy of that, because a fixed version in the module cache would never be renewed.
rm -rf "$dir/module" "$dir/project"
mkdir "$dir/module" "$dir/project"
cp -r go.mod go.sum LICENSE ./*.go tidemillv1 tidemilltest "$dir/module/"
cp go.sum conformance/*.go "$dir/project/"
cd "$dir/project"
go mod init conformance 2>/dev/null
go mod edit -require="$module@v0.0.0" -replace="$module=../module"
go build -mod=mod -buildvcs=false -o "$dir/run" .
