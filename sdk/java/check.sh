#!/usr/bin/env bash
# Checks the formatting, runs Checkstyle and the compiler's lints, and runs the tests against TIDEMILL_BIN.
# DIR keeps the tools between runs. To fix the formatting, run: java -jar DIR/tools/format.jar -i FILES
set -euo pipefail
[[ $# == 1 ]] || { echo "usage: $0 DIR" >&2; exit 2; }
dir=$(realpath -m "$1")
source "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/tools/steps.sh"

install_tools
lib=$("$sdk/package.sh")
folders=("$sdk/src" "$sdk/conformance" "$sdk/../../examples/java/src")
lint "${folders[@]}" "$sdk/hosts"
compile_and_test "$lib" "${folders[@]}"
