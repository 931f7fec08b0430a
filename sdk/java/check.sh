#!/usr/bin/env bash
# Checks the formatting, runs Checkstyle and the compiler's lints, and runs the tests against TIDEMILL_BIN.
# DIR keeps the tools between runs. To fix the formatting, run: java -jar DIR/tools/format.jar -i FILES
set -euo pipefail
[[ $# == 1 ]] || { echo "usage: $0 DIR" >&2; exit 2; }
dir=$(realpath -m "$1")
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
# These programs are short-lived, so the optimizing compiler would only cost CPU.
quick=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC)

if ! cmp -s "$here/tools/pom.xml" "$dir/tools/installed.xml"; then
    rm -rf "$dir/tools"
    MAVEN_OPTS="${MAVEN_OPTS:-} ${quick[*]}" mvn --quiet --batch-mode -f "$here/tools/pom.xml" -Doutput.directory="$dir/tools" validate
    cp "$here/tools/pom.xml" "$dir/tools/installed.xml"
fi
lib=$("$here/package.sh")
mapfile -t sources < <(find "$here/src" "$here/conformance" "$here/../../examples/java/src" -name '*.java')

java "${quick[@]}" -jar "$dir/tools/format.jar" --dry-run --set-exit-if-changed "${sources[@]}" ||
    { echo "error: the files above are not formatted" >&2; exit 1; }
java "${quick[@]}" -cp "$dir/tools/checkstyle/*" com.puppycrawl.tools.checkstyle.Main -c "$here/tools/checkstyle.xml" "${sources[@]}"

# Checkstyle requires the comments. Doclint's "missing" group would also require a tag for every parameter and result.
rm -rf "$dir/test-classes"
javac "${quick[@]/#/-J}" --release 17 -proc:none -encoding UTF-8 -Xlint:all -Xdoclint:all,-missing -Werror \
    -cp "$lib/*:$dir/tools/junit.jar" -d "$dir/test-classes" "${sources[@]}"
java "${quick[@]}" -cp "$dir/test-classes:$lib/*:$dir/tools/junit.jar" org.junit.platform.console.ConsoleLauncher execute \
    --disable-banner --disable-ansi-colors --fail-if-no-tests --scan-classpath "$dir/test-classes"
