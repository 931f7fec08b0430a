#!/usr/bin/env bash
# Tests the Spring Boot application from its packaged jar, and the library's jar with its oldest and newest dependencies.
# The clusters run TIDEMILL_BIN. DIR keeps the tools between runs.
set -euo pipefail
[[ $# == 1 ]] || { echo "usage: $0 DIR" >&2; exit 2; }
dir=$(realpath -m "$1")
source "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../tools/steps.sh"

install_tools
lib=$("$sdk/package.sh")
lint "$sdk/hosts"

rm -rf "$dir/spring-boot" "$dir/oldest"
"$sdk/hosts/spring-boot/build.sh" "$dir/spring-boot"
(cd "$dir/spring-boot" && jar xf app.jar BOOT-INF/lib)
SHOP_JAR=$dir/spring-boot/app.jar compile_and_test "$dir/spring-boot/BOOT-INF/lib" "$sdk/hosts/spring-boot/src" "$sdk/hosts/test"

maven -f "$sdk/pom.xml" -Poldest -Doutput.directory="$dir/oldest/maven" -DincludeScope=runtime -DoutputDirectory="$dir/oldest" dependency:copy-dependencies
cp "$lib/tidemill.jar" "$dir/oldest"
for jars in "$dir/oldest" "$lib"; do
    echo "Testing with $(cd "$jars" && echo protobuf-java-*.jar grpc-api-*.jar)"
    compile_and_test "$jars" "$sdk/src/test"
done
