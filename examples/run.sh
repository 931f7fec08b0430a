#!/usr/bin/env bash
# Runs the examples against temporary clusters on free ports. README.md in this folder describes each check.
#   examples/run.sh rust|python|go|java|node    the examples of one language
#   examples/run.sh docs [PAGE...]              the code blocks of the README and the manual, and compose.yaml
#   examples/run.sh console|monitoring          the web console in Chromium; dashboards and alerts in Prometheus
#   examples/run.sh nginx                       server-sent events and examples/http behind nginx
#   examples/run.sh sso                         examples/single-sign-on with Keycloak, nginx, oauth2-proxy and Chromium
#   examples/run.sh venv|vet|mypy FILE...       the Python environment and the linters; these need no cluster
#   examples/run.sh first                       the README's first command and its quickstart, on the default ports
# TIDEMILL_BIN names the binary; the default is the debug build. Only `first` runs cargo, and it ignores that variable.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
tidemill=$(realpath -m "${TIDEMILL_BIN:-$target/debug/tidemill}")
python=$target/venv/bin/python
build=$target/examples
export PYTHONDONTWRITEBYTECODE=1

fail() {
    echo "error: $1" >&2
    exit 1
}

require() {
    for program in "$@"; do
        command -v "$program" >/dev/null || fail "$program is not installed; examples/README.md lists the prerequisites"
    done
}

require_binary() {
    [[ -x $1 ]] || fail "$1 does not exist: run cargo build --workspace --bins --examples"
}

dir=$(mktemp -d)
cluster=
cleanup() {
    local code=$?
    if [[ -n $cluster ]]; then
        kill -TERM "$cluster" 2>/dev/null || true
        wait "$cluster" || { echo "error: the cluster did not stop cleanly" >&2; code=1; }
        [[ $code == 0 ]] || tail -n 50 "$dir/up.log" >&2
    fi
    rm -rf "$dir"
    exit "$code"
}
trap cleanup EXIT

# Starts a cluster with one broker for the examples of the routing API, and sets $server.
start_cluster() {
    local grpc http
    read -r grpc http < <(PYTHONPATH=examples/check python3 -c 'import cluster; print(*cluster.free_addresses(2))')
    "$tidemill" up --data-dir "$dir/data" --listen "$grpc" --http "$http" >"$dir/up.log" 2>&1 &
    cluster=$!
    server=$grpc
    local tries
    for ((tries = 0; ; tries++)); do
        PYTHONPATH=examples/check python3 -c 'import cluster, sys; sys.exit(not cluster.is_ready(sys.argv[1]))' "$http" && break
        kill -0 "$cluster" 2>/dev/null || fail "the cluster exited before it was ready"
        ((tries < 300)) || fail "the cluster is not ready after a minute"
        sleep 0.2
    done
}

stop_cluster() {
    local pid=$cluster
    cluster=
    kill -TERM "$pid"
    wait "$pid" || fail "the cluster did not stop cleanly: $(tail -n 50 "$dir/up.log")"
}

# Takes the producer's and the consumer's command, each quoted as one argument.
check_failover() {
    python3 examples/check/failover.py --tidemill "$tidemill" --publish "$1" --consume "$2"
}

# Takes the commands of the guides' programs, each quoted as one argument.
check_guides() {
    python3 examples/check/guides.py --tidemill "$tidemill" \
        --cafe "$1" --worker "$2" --transfer "$3" --request-reply "$4" --dead-letters "$5" --loader "$6" --keyed "$7"
}

make_venv() {
    local requirements=examples/python/requirements.txt
    if ! cmp -s "$requirements" "$target/venv/installed.txt" || [[ ! -x $python ]]; then
        python3 -m venv --clear "$target/venv"
        "$python" -m pip install --quiet --disable-pip-version-check -r "$requirements"
        cp "$requirements" "$target/venv/installed.txt"
    fi
    sdk/python/install.sh "$target/venv"
}

fetch_go_modules() {
    require go
    # A failed download continues from what has arrived.
    (cd examples/go && { go mod download || go mod download || go mod download; })
}

run_rust() {
    require_binary "$target/debug/examples/group"
    require_binary "$target/debug/examples/quickstart"
    start_cluster
    "$target/debug/examples/group" "$server"
    local printed
    printed=$(timeout 180 "$target/debug/examples/quickstart" "$server")
    grep -Fx "customer-1: order 1" <<<"$printed" || fail "quickstart did not consume its record: $printed"
    run_rust_transfer
}

run_rust_transfer() {
    require_binary "$target/debug/examples/transfer"
    local topic worker printed
    for topic in bank-orders debits credits; do
        "$tidemill" --server "$server" topic create "$topic" --partitions 2
    done
    echo "alice bob 500" | "$tidemill" --server "$server" produce bank-orders
    timeout 180 "$target/debug/examples/transfer" "$server" &
    worker=$!
    printed=$(timeout 180 "$tidemill" --server "$server" consume debits credits --max 2 -o '%t %k %v' | sort) || true
    kill "$worker"
    [[ $printed == $'credits bob 500\ndebits alice 500' ]] || fail "transfer wrote the wrong records: $printed"
}

run_python() {
    make_venv
    start_cluster
    "$python" examples/python/roundtrip.py --server "$server"
    "$python" examples/python/group.py --server "$server" --expect 1000
    "$python" examples/python/group.py --server "$server" --expect 0
    "$python" examples/python/reflect.py --server "$server"
    "$tidemill" --server "$server" topic create plain --partitions 1
    local printed
    printed=$(timeout 180 "$python" examples/python/plain_stubs.py "$server" plain reader one two)
    [[ $(sort -u <<<"$printed") == $'one\ntwo' ]] || fail "plain_stubs.py did not consume its records: $printed"
    # Stopping seals the segments that files.py reads.
    stop_cluster
    "$python" examples/python/files.py "$dir/data" --expect "line 499 of partition 1"
    check_failover "${python@Q} examples/python/publish.py" "${python@Q} examples/python/consume.py"
    python3 examples/check/jobs.py "$tidemill" "$python" examples/python/worker.py
}

run_go() {
    fetch_go_modules
    go -C examples/go build -buildvcs=false -o "$build/go/" ./...
    start_cluster
    local printed
    printed=$(TIDEMILL_SERVER=$server timeout 180 "$build/go/quickstart")
    grep -Fx "invoice for book" <<<"$printed" || fail "quickstart did not finish its job: $printed"
    stop_cluster
    check_failover "${build@Q}/go/publish" "${build@Q}/go/consume"
    check_guides "${build@Q}/go/"{cafe,worker,transfer,requestreply,deadletters,loader,keyed}
    TIDEMILL_BIN=$tidemill go -C examples/go test -buildvcs=false -vet=off -count=1 ./integration
}

run_java() {
    require mvn java
    # These programs are short-lived, so the optimizing compiler would only cost CPU.
    local options="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
    sdk/java/package.sh >/dev/null
    # Classes of an earlier build may belong to another version of the library.
    rm -rf "$build/java"
    MAVEN_OPTS="${MAVEN_OPTS:-$options}" mvn --quiet --batch-mode -f examples/java/pom.xml -Doutput.directory="$build/java" compile
    export CLASSPATH="$build/java/classes:$build/java/lib/*"
    check_failover "java $options example."{Publish,Consume}
    # sdk/java/check.sh runs OrdersTest, because it has JUnit.
    check_guides "java $options example."{Cafe,Worker,Transfer,RequestReply,DeadLetters,Loader,Keyed}
}

run_node() {
    require npm node
    sdk/typescript/package.sh "$build/node"
    # A copy of the sources is compiled beside the installed package, with the library's own compiler.
    local tools=$PWD/sdk/typescript/node_modules dist=$build/node/src/dist
    rm -rf "$build/node/src"
    mkdir "$build/node/src"
    cp examples/node/*.ts examples/node/tsconfig.json "$build/node/src/"
    node "$tools/typescript-native/bin/tsc" -p "$build/node/src" --typeRoots "$tools/@types"
    check_failover "node ${dist@Q}/"{publish,consume}.js
    check_guides "node ${dist@Q}/"{cafe,worker,transfer,request-reply,dead-letters,loader,keyed}.js
    TIDEMILL_BIN=$tidemill node --test "$dist/orders.test.js"
}

run_monitoring() {
    require prometheus
    python3 examples/check/monitoring.py "$tidemill"
}

run_nginx() {
    PATH=$PATH:/usr/sbin
    require nginx node
    python3 examples/check/nginx.py "$tidemill"
}

# The tests run from a copy beside their packages, so that the checkout stays clean.
run_in_browser() {
    require npm node chromium
    mkdir -p "$build/console"
    if ! cmp -s broker/console/tests/package-lock.json "$build/console/installed.json"; then
        cp broker/console/tests/package{,-lock}.json "$build/console/"
        (cd "$build/console" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error)
        cp broker/console/tests/package-lock.json "$build/console/installed.json"
    fi
    rm -rf "$build/console/assets"
    cp -r broker/console/assets broker/console/tests/*.js "$build/console/"
    # Chromium aborts its requests, even to loopback, whenever a network interface changes. Other steps create and delete
    # interfaces, and a user who may do that can also give the browser a network of its own.
    local isolated=()
    if unshare --net ip link set lo up 2>/dev/null; then
        isolated=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
    fi
    (cd "$build/console" && node_modules/.bin/eslint . &&
        TIDEMILL_BIN=$tidemill ${isolated[@]+"${isolated[@]}"} node --test "$1")
}

run_console() {
    [[ ${1:-} != main ]] || export CONSOLE_MAIN_ONLY=1
    run_in_browser console.test.js
}

run_sso() {
    PATH=$PATH:/usr/sbin
    require java mvn micromamba nginx
    # The archives of Keycloak 26.8 could not be downloaded from Maven Central.
    local version=26.7.3
    # conda-forge has no later oauth2-proxy or Valkey, so these are behind the example's images.
    export VALKEY_HOME=$build/sso/valkey-9.1.0
    export KEYCLOAK_HOME=$build/sso/keycloak-$version OAUTH2_PROXY_HOME=$build/sso/oauth2-proxy-7.15.1 SSO_EXAMPLE=$PWD/examples/single-sign-on
    mkdir -p "$build/sso"
    [[ -x $OAUTH2_PROXY_HOME/bin/oauth2-proxy ]] ||
        micromamba create --yes --quiet --prefix "$OAUTH2_PROXY_HOME" --override-channels --channel conda-forge "oauth2-proxy=${OAUTH2_PROXY_HOME##*-}"
    [[ -x $VALKEY_HOME/bin/valkey-server ]] ||
        micromamba create --yes --quiet --prefix "$VALKEY_HOME" --override-channels --channel conda-forge "valkey-server=${VALKEY_HOME##*-}"
    if [[ ! -d $KEYCLOAK_HOME ]]; then
        # An interrupted run must not leave a part of it in the cache.
        (cd "$dir" && mvn --quiet --batch-mode org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack \
            -Dartifact="org.keycloak:keycloak-quarkus-dist:$version:tar.gz" -Dproject.basedir="$dir" -DoutputDirectory="$build/sso/unpacked")
        mv "$build/sso/unpacked/keycloak-$version" "$KEYCLOAK_HOME"
    fi
    run_in_browser sso.test.js
}

run_docs() {
    make_venv
    "$python" -m unittest discover --quiet --start-directory examples/check
    if (($# == 0)); then
        "$python" examples/check/compose.py "$tidemill"
        "$python" examples/check/runbooks.py "$tidemill"
        # The pages in the order of the table of contents, up to the reference.
        local pages
        mapfile -t pages < <(sed -n '/^# Reference$/q; s|.*](\(.*\))$|docs/\1|p' docs/SUMMARY.md)
        set -- README.md examples/mirror-maker/README.md "${pages[@]}"
    fi
    "$python" examples/check/docs.py --tidemill "$tidemill" "$@"
}

require python3
case ${1:-} in
    rust | python | go | java | node | docs | console | monitoring | nginx | sso)
        require_binary "$tidemill"
        "run_$1" "${@:2}"
        ;;
    first)
        python3 examples/check/first_command.py
        ;;
    venv)
        make_venv
        ;;
    mypy)
        make_venv
        # sdk/python/check.sh checks the library. The other files use its installed package, which has the stubs.
        files=()
        for file in "${@:2}"; do
            [[ $file == sdk/python/* ]] || files+=("$file")
        done
        "$python" -m mypy --config-file examples/pyproject.toml --cache-dir "$build/mypy-cache" "${files[@]}"
        ;;
    vet)
        fetch_go_modules
        go -C examples/go vet ./...
        ;;
    *)
        fail "usage: examples/run.sh rust|python|go|java|node|docs|first|console|monitoring|nginx|sso|venv|mypy|vet"
        ;;
esac
