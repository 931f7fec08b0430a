#!/usr/bin/env bash
# Builds the wheel and installs it in the virtual environment VENV, unless that has the current sources already.
# Usage: install.sh VENV
set -euo pipefail
venv=$(realpath -m "${1:?usage: install.sh VENV}")
cd "$(dirname "${BASH_SOURCE[0]}")"

sources=$(cat pyproject.toml hatch_build.py requirements.txt src/tidemill/*.py src/tidemill/*/*.py ../../proto/tidemill/v1/*.proto | cksum)
[[ $sources == "$(cat "$venv/tidemill.cksum" 2>/dev/null)" ]] && exit

[[ -x $venv/bin/pip ]] || python3 -m venv "$venv"
pip=(env PYTHONDONTWRITEBYTECODE=1 "$venv/bin/python" -m pip --quiet --disable-pip-version-check)
rm -rf "$venv/tidemill.cksum" "$venv/wheel"
# Compiling the build tools to bytecode would take longer than the build.
PIP_COMPILE=false "${pip[@]}" wheel --no-deps --wheel-dir "$venv/wheel" .
"${pip[@]}" install -r requirements.txt
"${pip[@]}" install --no-deps --force-reinstall "$venv"/wheel/tidemill-*.whl
echo "$sources" >"$venv/tidemill.cksum"
