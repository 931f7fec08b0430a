#!/usr/bin/env bash
# Builds the application with this checkout's library, and leaves DIR/app.jar.
set -euo pipefail
[[ $# == 1 ]] || { echo "usage: $0 DIR" >&2; exit 2; }
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
dir=$(realpath -m "$1")

"$here/../../package.sh" >/dev/null
mkdir -p "$dir"
project=$(mktemp -d "$dir/project.XXXXXX")
trap 'rm -rf "$project"' EXIT
cp -r "$here/pom.xml" "$here/src" "$project"
MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" mvn --quiet --batch-mode -f "$project/pom.xml" -Dmaven.test.skip package >&2
mv "$project/target/app.jar" "$dir/app.jar"
