#!/usr/bin/env bash
# Checks the format, the lints and the types, and tests the built package. TIDEMILL_BIN names the binary.
# The tools are those of the examples' virtual environment, and DIR holds the caches. Usage: check.sh DIR
set -euo pipefail
dir=$(realpath -m "${1:?usage: check.sh DIR}")
[[ ${TIDEMILL_BIN:-} != */* ]] || TIDEMILL_BIN=$(realpath "$TIDEMILL_BIN")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
examples/run.sh venv
venv=$(realpath "${CARGO_TARGET_DIR:-target}")/venv
export PYTHONDONTWRITEBYTECODE=1
cd sdk/python
"$venv/bin/python" -m pip install --quiet --disable-pip-version-check -r tests/requirements.txt

"$venv/bin/ruff" format --no-cache --check --quiet .
"$venv/bin/ruff" check --no-cache --quiet .
# Only the installed package has the generated stubs, and mypy reports nothing in site-packages.
rm -rf "$dir/package"
mkdir -p "$dir/package"
cp -r "$venv"/lib/python*/site-packages/tidemill "$dir/package/"
"$venv/bin/python" -m mypy --cache-dir "$dir/mypy" "$dir/package/tidemill" conformance/program.py hatch_build.py
timeout 600 "$venv/bin/python" -m unittest discover --start-directory tests
