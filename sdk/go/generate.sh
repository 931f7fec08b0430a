#!/usr/bin/env bash
# Regenerates the committed stubs in tidemillv1 from proto/. With --check, it fails if they are outdated and changes nothing.
# It needs Go, and Python for the pinned protoc of grpcio-tools.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
[[ $# == 0 || $* == --check ]] || { echo "usage: sdk/go/generate.sh [--check]" >&2; exit 2; }

../../examples/run.sh venv
python=$(cd ../.. && realpath -m "${CARGO_TARGET_DIR:-target}")/venv/bin/python
module=$(go list -m)
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

args=()
for path in ../../proto/tidemill/v1/*.proto; do
    file=${path#../../proto/}
    args+=("--go_opt=M$file=$module/tidemillv1" "--go-grpc_opt=M$file=$module/tidemillv1" "$file")
done
for plugin in protoc-gen-go protoc-gen-go-grpc; do
    args+=("--plugin=$plugin=$(go tool -n "$plugin")")
done
"$python" -m grpc_tools.protoc -I../../proto \
    --go_out="$out" --go_opt=module="$module" --go-grpc_out="$out" --go-grpc_opt=module="$module" "${args[@]}"

if [[ $# == 0 ]]; then
    rm -f tidemillv1/*.pb.go
    cp "$out"/tidemillv1/*.pb.go tidemillv1/
elif ! diff --brief --exclude=doc.go "$out/tidemillv1" tidemillv1; then
    echo "error: the Go stubs are outdated: run sdk/go/generate.sh" >&2
    exit 1
fi
