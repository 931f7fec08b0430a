#!/usr/bin/env bash
# Tests the SQS listener with real clients against a temporary cluster on loopback. Arguments are passed to pytest.
# --full adds kombu's tests that depend on timing. TIDEMILL_BIN names the binary; the default is the debug build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
clients=$target/sqs-clients
here=broker/sqs/tests
pip=("$clients/venv/bin/python" -m pip --quiet --disable-pip-version-check)

# Runs install_NAME unless the files that pin its versions are unchanged.
install() {
    local name=$1 stamp=$clients/$1.installed
    shift
    cat "$here/run.sh" "$@" | cmp -s - "$stamp" && return
    "install_$name"
    cat "$here/run.sh" "$@" >"$stamp"
}

install_python() {
    rm -rf "$clients"/{venv,query,kombu}
    python3 -m venv "$clients/venv"
    "${pip[@]}" install --no-compile -r "$here/requirements.txt"
    # The last botocore whose model of SQS uses the Query protocol.
    "${pip[@]}" install --no-compile --no-deps --target "$clients/query" botocore==1.31.80
    # Only the source distribution has the integration tests.
    "${pip[@]}" download --no-deps --no-binary kombu --dest "$clients/kombu" "$(grep '^kombu==' "$here/requirements.txt")"
    tar -xzf "$clients"/kombu/kombu-*.tar.gz -C "$clients/kombu" --strip-components=1 --wildcards 'kombu-*/t'
}

install_java() {
    rm -rf "$clients/java"
    MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC} mvn --quiet --batch-mode -f "$here/java/pom.xml" \
        org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory="$clients/java"
}

install_node() {
    mkdir -p "$clients/node"
    cp "$here"/node/package{,-lock}.json "$clients/node/"
    (cd "$clients/node" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error)
}

mkdir -p "$clients"
install python "$here/requirements.txt"
# Only one test needs the Java SDK, and a run without the long tests leaves it out.
[[ $* == *"not ("*test_java_sdk* ]] || install java "$here/java/pom.xml"
install node "$here/node/package-lock.json"

SQS_TEST_BINARY=$(realpath -m "${TIDEMILL_BIN:-$target/debug/tidemill}") SQS_TEST_CLIENTS=$clients \
    PYTHONPATH=$PWD/examples/check PYTHONPYCACHEPREFIX=$clients/pycache \
    exec "$clients/venv/bin/python" -m pytest --quiet -p no:cacheprovider --rootdir "$here" "$here" "$@"
