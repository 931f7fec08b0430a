#!/usr/bin/env bash
# Builds the programs of some languages, and compares each library with a Kafka client. README.md describes the output.
#   sdk/bench/run.sh [go|java|python|typescript ...] [OPTION ...]
# The options go to compare.py. TIDEMILL_BIN names the binary; the default is the release build.
set -euo pipefail
TIDEMILL_BIN=$(realpath -e "${TIDEMILL_BIN:-$(dirname "${BASH_SOURCE[0]}")/../../target/release/tidemill}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
kafka=$target/sdk/kafka
export TIDEMILL_BIN KAFKAJS_NO_PARTITIONER_WARNING=1 PYTHONDONTWRITEBYTECODE=1

languages=()
while (($# > 0)) && [[ $1 != -* ]]; do
    languages+=("$1")
    shift
done
((${#languages[@]} > 0)) || languages=(go java python typescript)

mkdir -p "$kafka"
for language in "${languages[@]}"; do
    case $language in
        go)
            go -C sdk/bench/kafka/franz build -buildvcs=false -o "$kafka/franz" .
            ;;
        java)
            rm -rf "$kafka/java"
            mvn --quiet --batch-mode -f sdk/bench/kafka/java/pom.xml -DoutputDirectory="$kafka/java" \
                org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
            javac -proc:none -cp "$kafka/java/*" -d "$kafka/java" sdk/bench/kafka/java/KafkaBench.java
            ;;
        python)
            # The environment of the examples has confluent-kafka.
            ;;
        typescript)
            npm install --silent --no-audit --no-fund --no-update-notifier --prefix "$kafka" kafkajs@2.2.4
            ;;
        *)
            echo "error: unknown language $language: expected go, java, python or typescript" >&2
            exit 2
            ;;
    esac
    mkdir -p "$target/sdk/$language"
    "sdk/$language/conformance/build.sh" "$target/sdk/$language"
done
examples/run.sh venv
exec "$target/venv/bin/python" sdk/bench/compare.py --programs "$target/sdk" "${languages[@]}" "$@"
