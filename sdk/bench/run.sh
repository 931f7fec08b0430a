#!/usr/bin/env bash
# Builds the four libraries' programs and compares their rates. Arguments go to compare.py.
# TIDEMILL_BIN names the binary; the default is the release build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
TIDEMILL_BIN=$(realpath -e "${TIDEMILL_BIN:-target/release/tidemill}")
export TIDEMILL_BIN KAFKAJS_NO_PARTITIONER_WARNING=1

examples/run.sh venv
for language in go python java typescript; do
    mkdir -p "target/sdk/$language"
    "sdk/$language/conformance/build.sh" "$PWD/target/sdk/$language"
done
npm install --silent --no-audit --no-fund --no-update-notifier --prefix target/sdk/kafkajs kafkajs@2.2.4
exec target/venv/bin/python sdk/bench/compare.py "$@"
