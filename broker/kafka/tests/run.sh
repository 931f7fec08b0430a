#!/usr/bin/env bash
# Tests the Kafka listener with real clients against temporary clusters on loopback. Arguments are passed to pytest.
# The test of mirroring runs a real Kafka, which needs a JDK and Maven.
# --full adds the suites in ecosystem/, which also need Go and Postgres. `-k test_streams` selects one.
# TIDEMILL_BIN names the binary; the default is the debug build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
clients=$target/kafka-clients
here=broker/kafka/tests

# The clients are installed again when the files that pin their versions change.
pins=$(cat "$here/requirements.txt" "$here/node/package-lock.json")
if [[ ! -e $clients/installed || $(<"$clients/installed") != "$pins" ]]; then
    rm -rf "$clients"
    python3 -m venv "$clients/venv"
    "$clients/venv/bin/python" -m pip --quiet --disable-pip-version-check install --no-compile -r "$here/requirements.txt"
    cp "$here"/node/package{,-lock}.json "$clients/"
    (cd "$clients" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error)
    echo "$pins" >"$clients/installed"
fi

TIDEMILL_TEST_BINARY=$(realpath -m "${TIDEMILL_BIN:-$target/debug/tidemill}") NODE_PATH=$clients/node_modules \
    TIDEMILL_TEST_CACHE=$target/kafka-ecosystem PYTHONPATH=$PWD/examples/check:$PWD/$here/ecosystem \
    PYTHONPYCACHEPREFIX=$clients/pycache \
    exec "$clients/venv/bin/python" -m pytest --quiet -p no:cacheprovider --rootdir "$here" "$here" "$@"
