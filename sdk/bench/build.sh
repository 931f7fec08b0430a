#!/usr/bin/env bash
# Builds the conformance program and the Kafka client's program of each language, and prints their folder last.
#   sdk/bench/build.sh go|java|python|typescript ...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
kafka=$target/sdk/kafka

mkdir -p "$kafka"
for language in "$@"; do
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
echo "$target/sdk"
