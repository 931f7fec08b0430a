# shellcheck shell=bash disable=SC2154
# The steps that check.sh and hosts/check.sh share. They keep their files in $dir.
sdk=$(dirname "$(dirname "$(realpath "${BASH_SOURCE[0]}")")")
# These programs are short-lived, so the optimizing compiler would only cost CPU.
quick=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC)

maven() {
    MAVEN_OPTS="${MAVEN_OPTS:-} ${quick[*]}" mvn --quiet --batch-mode "$@"
}

install_tools() {
    if ! cmp -s "$sdk/tools/pom.xml" "$dir/tools/installed.xml"; then
        rm -rf "$dir/tools"
        maven -f "$sdk/tools/pom.xml" -Doutput.directory="$dir/tools" validate
        cp "$sdk/tools/pom.xml" "$dir/tools/installed.xml"
    fi
}

# lint FOLDER...
lint() {
    local sources
    mapfile -t sources < <(find "$@" -name '*.java')
    java "${quick[@]}" -jar "$dir/tools/format.jar" --dry-run --set-exit-if-changed "${sources[@]}" ||
        { echo "error: the files above are not formatted" >&2; exit 1; }
    java "${quick[@]}" -cp "$dir/tools/checkstyle/*" com.puppycrawl.tools.checkstyle.Main -c "$sdk/tools/checkstyle.xml" "${sources[@]}"
}

# compile_and_test JARS FOLDER...: compiles the folders with the jars in JARS and all lints, and runs their tests.
compile_and_test() {
    local path="$1/*:$dir/tools/junit.jar:$dir/tools/opentelemetry/*" sources
    mapfile -t sources < <(find "${@:2}" -name '*.java')
    rm -rf "$dir/test-classes"
    # Checkstyle requires the comments. Doclint's "missing" group would also require a tag for every parameter and result.
    javac "${quick[@]/#/-J}" --release 25 -Xlint:all -Xdoclint:all,-missing -Werror \
        -cp "$path" -d "$dir/test-classes" "${sources[@]}"
    java "${quick[@]}" -Dbasedir="$sdk" -cp "$dir/test-classes:$path" org.junit.platform.console.ConsoleLauncher execute \
        --disable-banner --disable-ansi-colors --fail-if-no-tests --scan-classpath "$dir/test-classes"
}
