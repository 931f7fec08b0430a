#!/usr/bin/env bash
# Runs the type checker, the formatter's check, the linter and the tests. DIR gets a project with the built package.
# TIDEMILL_BIN names the binary for the tests.
set -euo pipefail
sdk=$(dirname "${BASH_SOURCE[0]}")
dir=${1:?usage: check.sh DIR}
# The build checks the types of the library, the tests and the conformance program.
"$sdk/package.sh" "$dir"
npm run --silent --prefix "$sdk" lint
cp "$sdk/build/test/client.test.js" "$dir/client.test.mjs"
node --test "$sdk"/build/test/{logic,options,formats,connection,draining,lifecycle,publishing,consuming,resuming,giving-up,throwing,transforming,writes,reading,working,opentelemetry}.test.js "$dir/client.test.mjs"
