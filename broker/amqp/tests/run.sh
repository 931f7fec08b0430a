#!/usr/bin/env bash
# Tests the AMQP listener with real clients against temporary clusters on loopback. Arguments are passed to pytest.
# It needs Python and Go. --full adds the suites in ecosystem/, which need a JDK, Maven, Node.js and micromamba; `-k spring` selects one.
# TIDEMILL_BIN names the binary; the default is the debug build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
clients=$target/amqp-clients
here=broker/amqp/tests
pip=("$clients/venv/bin/python" -m pip --quiet --disable-pip-version-check)

# Runs install_NAME unless this script and the files that pin its versions are unchanged.
install() {
    local name=$1 stamp=$clients/$1.installed
    shift
    cat "$here/run.sh" "$@" | cmp -s - "$stamp" && return
    rm -f "$stamp"
    "install_$name"
    cat "$here/run.sh" "$@" >"$stamp"
}

# Only the source distribution of a package has its integration tests.
unpack_tests() {
    rm -rf "${clients:?}/$1"
    "${pip[@]}" download --no-deps --no-binary "$1" --dest "$clients/$1" "$(grep "^$1==" "$here/requirements.txt")"
    tar -xzf "$clients/$1/$1"-*.tar.gz -C "$clients/$1" --strip-components=1 --wildcards "$1-*/t"
}

install_python() {
    rm -rf "$clients"/{venv,python_full.installed}
    python3 -m venv "$clients/venv"
    "${pip[@]}" install --no-compile -r "$here/requirements.txt"
    unpack_tests kombu
}

install_go() {
    local module=github.com/rabbitmq/amqp091-go@v1.17.0
    rm -rf "$clients/go"
    (cd "$clients" && go mod download "$module")
    cp -r --no-preserve=mode "$(go env GOMODCACHE)/$module" "$clients/go"
    "$clients/venv/bin/python" "$here/adapt_go_tests.py" "$clients/go/integration_test.go"
    # The flags are those of the other Go programs, so that they share the compiled standard library.
    (cd "$clients/go" && go test -c -vet=off -tags=integration '-gcflags=all=-N -l -dwarf=false' -o integration.test .)
}

install_python_full() {
    "${pip[@]}" install --no-compile -r "$here/requirements.txt" -r "$here/ecosystem/requirements.txt"
    unpack_tests amqp
}

install_java() {
    rm -rf "$clients/java"
    MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC} mvn --quiet --batch-mode -f "$here/apps/pom.xml" \
        org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory="$clients/java"
}

install_node() {
    rm -rf "$clients/node"
    mkdir "$clients/node"
    cp "$here/apps/package.json" "$clients/node/"
    (cd "$clients/node" && npm install --ignore-scripts --no-audit --no-fund --loglevel=error)
}

install_rabbitmq() {
    rm -rf "$clients/rabbitmq"
    micromamba create --yes --quiet --prefix "$clients/rabbitmq" --override-channels --channel conda-forge rabbitmq-server=4.2
}

mkdir -p "$clients"
install python "$here/requirements.txt"
install go "$here/adapt_go_tests.py"
if [[ " $* " == *" --full "* ]]; then
    install python_full "$here/ecosystem/requirements.txt"
    install java "$here/apps/pom.xml"
    install node "$here/apps/package.json"
    install rabbitmq
fi

AMQP_TEST_BINARY=$(realpath -m "${TIDEMILL_BIN:-$target/debug/tidemill}") AMQP_TEST_CLIENTS=$clients \
    PYTHONPATH=$PWD/examples/check PYTHONPYCACHEPREFIX=$clients/pycache \
    exec "$clients/venv/bin/python" -m pytest --quiet -p no:cacheprovider --rootdir "$here" "$here" "$@"
