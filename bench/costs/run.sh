#!/usr/bin/env bash
# Counts what operations cost, or compares two builds. bench/README.md describes both, and --help lists the options.
#   bench/costs/run.sh counts BINARY
#   bench/costs/run.sh compare OLD NEW --load NAME
set -euo pipefail
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
target=$(cd "$root" && realpath -m "${CARGO_TARGET_DIR:-target}")

"$root/examples/run.sh" venv

PYTHONPATH=$root/bench:$root/examples/check PYTHONDONTWRITEBYTECODE=1 \
    exec "$target/venv/bin/python" -u -m costs --target "$target" "$@"
