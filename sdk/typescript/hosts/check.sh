#!/usr/bin/env bash
# Runs the tests of the library and of the HTTP service with the oldest and the newest dependencies that the package allows.
# TIDEMILL_BIN names the binary, and DIR gets an unpacked copy of the package for each run.
set -euo pipefail
sdk=$(dirname "${BASH_SOURCE[0]}")/..
dir=${1:?usage: check.sh DIR}
"$sdk/package.sh" "$dir/project"

for versions in oldest newest; do
    copy=$dir/$versions
    rm -rf "$copy"
    mkdir "$copy"
    tar -xzf "$sdk/build/tidemill.tgz" -C "$copy" --strip-components=1
    [[ ! -e $copy/hosts ]] || { echo "error: the package contains hosts/" >&2; exit 1; }
    cp -r "$sdk/build/test" "$sdk/build/hosts" "$copy/"
    (
        cd "$copy"
        # Of the tools, the tests need only OpenTelemetry.
        mapfile -t tools < <(node -p 'Object.keys(require("./package.json").devDependencies).join("\n")' | grep -v ^@opentelemetry/)
        npm pkg delete "${tools[@]/#/devDependencies.}"
        # Without a lock file npm takes the newest version of a range, and without its caret a range is its oldest version.
        [[ $versions == newest ]] || { sed 's/": "^/": "/' package.json >pinned.json && mv pinned.json package.json; }
        npm install --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error
        npm ls --depth=0
    )
    node --test "$copy"/{test,hosts}/*.test.js
done
