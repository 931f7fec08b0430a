#!/usr/bin/env bash
# Runs about 200 clients of all protocols against a temporary cluster on loopback. --help lists the options.
# TIDEMILL_BIN names the binary; the default is the debug build.
set -euo pipefail
tidemill=${TIDEMILL_BIN:+$(realpath -m "$TIDEMILL_BIN")}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
python=$target/venv/bin/python

examples/run.sh venv

PYTHONPATH=$PWD/e2e:$PWD/examples/check PYTHONDONTWRITEBYTECODE=1 \
    exec "$python" -u -m crowd --tidemill "${tidemill:-$target/debug/tidemill}" "$@"
