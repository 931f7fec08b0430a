#!/usr/bin/env bash
# Tests the applications of this folder in their real frameworks, and the library with the oldest and the newest dependencies
# that it allows. TIDEMILL_BIN names the binary, and DIR holds the virtual environments. Usage: check.sh DIR
set -euo pipefail
dir=$(realpath -m "${1:?usage: check.sh DIR}")
[[ ${TIDEMILL_BIN:-} != */* ]] || TIDEMILL_BIN=$(realpath "$TIDEMILL_BIN")
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
examples/run.sh venv
tools=$(realpath "${CARGO_TARGET_DIR:-target}")/venv
export PYTHONDONTWRITEBYTECODE=1
cd sdk/python

install() {
    "$dir/$1/bin/python" -m pip install --quiet --disable-pip-version-check "${@:2}"
}

wheel=$(echo "$tools"/wheel/tidemill-*.whl)
# The oldest dependencies run on the oldest Python that the package allows. Their wheels do not exist for the newest.
version=$(sed -n 's/^requires-python = ">=\(.*\)"$/\1/p' pyproject.toml)
if [[ ! -x $dir/oldest-$version/bin/pip ]]; then
    rm -rf "$dir/python-$version" "$dir/oldest-$version"
    micromamba create --yes --quiet --prefix "$dir/python-$version" --override-channels --channel conda-forge "python=$version"
    "$dir/python-$version/bin/python" -m venv "$dir/oldest-$version"
fi
for venv in frameworks "oldest-$version" newest; do
    [[ -x $dir/$venv/bin/pip ]] || python3 -m venv "$dir/$venv"
    install "$venv" --no-deps --force-reinstall "$wheel"
done

# ../check.sh checks the format and the lints of this folder too, but lacks the frameworks' types.
install frameworks -r requirements.txt -r hosts/requirements.txt
"$tools/bin/python" -m mypy --cache-dir "$dir/mypy" --python-executable "$dir/frameworks/bin/python" hosts/*.py
PYTHONPATH=$PWD/tests timeout 900 "$dir/frameworks/bin/python" -m unittest discover --start-directory hosts/tests

# Takes a virtual environment and the packages to install in it.
test_with() {
    install "$@"
    "$dir/$1/bin/python" -m pip freeze --disable-pip-version-check --exclude tidemill | paste -sd' '
    timeout 900 "$dir/$1/bin/python" -m unittest discover --start-directory tests
}

mapfile -t ranges < <(sed -n '/^dependencies = \[/,/^\]/s/^ *"\(.*\)",$/\1/p' pyproject.toml)
# The extra needs only OpenTelemetry's API, and the tests need the SDK of the same version.
extra=$(sed -n 's/^opentelemetry = \["\(.*\)"\]$/\1/p' pyproject.toml)
ranges+=("$extra" "${extra/-api/-sdk}")
oldest=("${ranges[@]%%,*}")
test_with "oldest-$version" "${oldest[@]/>=/==}"
test_with newest --upgrade "${ranges[@]}"
