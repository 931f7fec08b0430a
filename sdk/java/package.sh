#!/usr/bin/env bash
# Builds the jar, installs it in the local Maven repository, and prints a folder that holds it and its newest dependencies.
# check.sh, the conformance program and the examples share this build, because the generated stubs are slow to compile.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

build=$(realpath -m "${CARGO_TARGET_DIR:-target}/sdk-java")
mkdir -p "$build"
exec 9>"$build/lock"
flock 9

digest() {
    find "$@" -type f -print0 | sort -z | xargs -0 sha256sum | sha256sum
}

stubs=$(digest proto/tidemill/v1 sdk/java/pom.xml)
sources=$(digest sdk/java/src/main)
if [[ $(cat "$build/stubs.sum" 2>/dev/null) != "$stubs" ]]; then
    rm -rf "$build/maven" "$build/lib" "$build"/*.sum
fi

maven() {
    MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xms512m" \
        mvn --quiet --batch-mode -f sdk/java/pom.xml -Doutput.directory="$build/maven" "$@" >&2
}

is_installed() {
    local jar
    for jar in ~/.m2/repository/dev/tidemill/tidemill/*/*.jar; do
        cmp -s "$jar" "$build/lib/tidemill.jar" && return
    done
    return 1
}

if [[ $(cat "$build/sources.sum" 2>/dev/null) != "$sources" ]] || ! is_installed; then
    # With its change detection off, Maven compiles only the sources that have no current class file, and so keeps the stubs.
    rm -rf "$build/maven/classes/dev" "$build"/maven/*.jar "$build/sources.sum"
    maven -Dmaven.test.skip -Dmaven.compiler.useIncrementalCompilation=false install
    [[ -e $build/stubs.sum ]] || maven '-P!oldest' -DincludeScope=runtime -DoutputDirectory="$build/lib" dependency:copy-dependencies
    cp "$build"/maven/tidemill-*.jar "$build/lib/tidemill.jar"
    echo "$stubs" >"$build/stubs.sum"
    echo "$sources" >"$build/sources.sum"
fi
echo "$build/lib"
