#!/usr/bin/env bash
# Installs the Python library and gunicorn in DIR, with the applications and the script that starts each container. Usage: build.sh DIR
set -euo pipefail
dir=$(realpath -m "${1:?usage: build.sh DIR}")
cd "$(dirname "${BASH_SOURCE[0]}")"
sdk=../../../../sdk/python

"$sdk/install.sh" "$dir/venv"
"$dir/venv/bin/python" -m pip --quiet --disable-pip-version-check install --constraint "$sdk/hosts/requirements.txt" gunicorn
cp "$sdk/hosts/gunicorn_app.py" "$sdk/hosts/gunicorn.conf.py" billing.py customer.py start.sh "$dir/"
