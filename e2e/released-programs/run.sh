#!/usr/bin/env bash
# Runs the programs of earlier releases against a temporary cluster. TIDEMILL_BIN names the binary; the default is the debug build.
set -euo pipefail
tidemill=${TIDEMILL_BIN:+$(realpath -m "$TIDEMILL_BIN")}
unset TIDEMILL_BIN
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

examples/run.sh venv

PYTHONPATH=$PWD/examples/check PYTHONDONTWRITEBYTECODE=1 \
    exec "$target/venv/bin/python" -u e2e/released-programs/check_programs.py "${tidemill:-$target/debug/tidemill}"
