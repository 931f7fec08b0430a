#!/usr/bin/env bash
# Builds the programs of some languages, and compares each library with a Kafka client. README.md describes the output.
#   sdk/bench/run.sh [go|java|python|typescript ...] [OPTION ...]
# The options go to compare.py. TIDEMILL_BIN names the binary; the default is the release build.
set -euo pipefail
TIDEMILL_BIN=$(realpath -e "${TIDEMILL_BIN:-$(dirname "${BASH_SOURCE[0]}")/../../target/release/tidemill}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export TIDEMILL_BIN KAFKAJS_NO_PARTITIONER_WARNING=1 PYTHONDONTWRITEBYTECODE=1

languages=()
while (($# > 0)) && [[ $1 != -* ]]; do
    languages+=("$1")
    shift
done
((${#languages[@]} > 0)) || languages=(go java python typescript)

sdk/bench/build.sh "${languages[@]}" >&2
examples/run.sh venv
exec "$target/venv/bin/python" sdk/bench/compare.py --programs "$target/sdk" "${languages[@]}" "$@"
