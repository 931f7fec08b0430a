#!/usr/bin/env bash
# Runs about 200 clients of all protocols against a temporary cluster on loopback. --help lists the options.
# TIDEMILL_BIN names the binary; the default is the debug build.
set -euo pipefail
tidemill=${TIDEMILL_BIN:+$(realpath -m "$TIDEMILL_BIN")}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
python=$target/venv/bin/python
stubs=$target/crowd/stubs

examples/run.sh venv
mkdir -p "$stubs"
"$python" -m grpc_tools.protoc -Iproto --python_out="$stubs" --grpc_python_out="$stubs" proto/tidemill/v1/*.proto

PYTHONPATH=$PWD/e2e:$PWD/examples/check:$stubs PYTHONDONTWRITEBYTECODE=1 \
    exec "$python" -u -m crowd --tidemill "${tidemill:-$target/debug/tidemill}" "$@"
