#!/usr/bin/env bash
# Runs the programs of earlier releases against temporary clusters. TIDEMILL_BIN names the binary; the default is the debug build.
# TIDEMILL_PROGRAMS names a folder with other libraries than the checkout's, such as one in target/sdk-released.
set -euo pipefail
tidemill=${TIDEMILL_BIN:+$(realpath -m "$TIDEMILL_BIN")}
new=${TIDEMILL_PROGRAMS:+$(realpath -m "$TIDEMILL_PROGRAMS")}
languages=(python go java typescript)
# The other old libraries are slow to build.
old_languages=(python)
[[ -z ${TIDEMILL_FULL:-} ]] || old_languages=("${languages[@]}")
# The binary would read these as settings.
unset TIDEMILL_BIN TIDEMILL_PROGRAMS TIDEMILL_FULL
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
tidemill=${tidemill:-$target/debug/tidemill}

# Release 0.4.0, for whose libraries the programs were written.
release=23204870
old=$target/sdk-released/$release
sdk/conformance/build-released.sh "$release" "$old" "${old_languages[@]}"
if [[ -z $new ]]; then
    new=$target/sdk
    for language in "${languages[@]}"; do
        "sdk/$language/conformance/build.sh" "$new/$language"
    done
fi

check() {
    PYTHONPATH=$PWD/examples/check PYTHONDONTWRITEBYTECODE=1 "$target/venv/bin/python" -u "e2e/released-programs/$1" "${@:2}"
}

code=0
check check_programs.py "$tidemill" || code=1
check check_libraries.py --tidemill "$tidemill" --old "${old_languages[@]/#/$old/}" --new "${languages[@]/#/$new/}" || code=1
exit "$code"
