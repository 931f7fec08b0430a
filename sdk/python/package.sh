#!/usr/bin/env bash
# Builds the wheel and the source distribution into DIR. Usage: package.sh DIR
set -euo pipefail
dir=$(realpath -m "${1:?usage: package.sh DIR}")
cd "$(dirname "${BASH_SOURCE[0]}")"
venv=$(cd ../.. && realpath -m "${CARGO_TARGET_DIR:-target}")/sdk-python
export PYTHONDONTWRITEBYTECODE=1

# Both builds share one environment with the tools that pyproject.toml pins.
tools=$(grep '^requires = ' pyproject.toml | grep -o '"[^"]*"' | tr -d '"')
if [[ $tools != "$(cat "$venv/installed.txt" 2>/dev/null)" ]]; then
    python3 -m venv --clear "$venv"
    mapfile -t requirements <<<"$tools"
    "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --no-compile "${requirements[@]}"
    echo "$tools" >"$venv/installed.txt"
fi
# protoc finds its plugins on the search path.
PATH=$venv/bin:$PATH "$venv/bin/python" -m hatchling build --directory "$dir"
