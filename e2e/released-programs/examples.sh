#!/usr/bin/env bash
# Runs the guides or the examples of the release COMMIT with the checkout's libraries. TIDEMILL_BIN names the binary.
# A CHECK is guides, python, go, java or node. The pages, the programs and their checker come from the git history.
set -euo pipefail
(($# >= 2)) || { echo "usage: e2e/released-programs/examples.sh COMMIT CHECK..." >&2; exit 2; }
commit=$1
tidemill=${TIDEMILL_BIN:+$(realpath -m "$TIDEMILL_BIN")}
unset TIDEMILL_BIN
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
checkout=$PWD
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
tidemill=${tidemill:-$target/debug/tidemill}
released=$target/sdk-released/$commit
tree=$released/examples
export PYTHONDONTWRITEBYTECODE=1

# Makes everything with which the release's script builds a library lead to the checkout's.
use_new_libraries() {
    local script version
    for script in sdk/python/install.sh sdk/{java,typescript}/package.sh; do
        mkdir -p "$(dirname "$tree/$script")"
        printf '#!/usr/bin/env bash\nCARGO_TARGET_DIR=%q exec %q "$@"\n' "$target" "$checkout/$script" >"$tree/$script"
        chmod +x "$tree/$script"
    done
    ln -s "$checkout/sdk/typescript/node_modules" "$tree/sdk/typescript/"
    # With the same requirements, the release's script keeps the environment as it is.
    mkdir "$tree/target"
    ln -s "$target/venv" "$tree/target/"
    cp examples/python/requirements.txt "$tree/examples/python/"
    ln -s "$checkout/sdk/go" "$tree/sdk/"
    cp examples/go/go.{mod,sum} "$tree/examples/go/"
    version=$(sed -n 's#^  <version>\(.*\)</version>$#\1#p' sdk/java/pom.xml)
    sed -i "\\#<artifactId>tidemill</artifactId>#{n;s#<version>.*</version>#<version>$version</version>#}" "$tree/examples/java/pom.xml"
}

run_check() {
    if [[ $1 == guides ]]; then
        PYTHONPATH=$tree/examples/check "$target/venv/bin/python" -u e2e/released-programs/check_guides.py \
            --tidemill "$tidemill" --release "$commit" --old "$released/python"
    else
        CARGO_TARGET_DIR=$tree/target TIDEMILL_BIN=$tidemill "$tree/examples/run.sh" "$1"
    fi
}

sdk/conformance/build-released.sh "$commit" "$released" python
rm -rf "$tree"
mkdir "$tree"
git archive "$commit" README.md docs examples proto | tar -x -C "$tree"
use_new_libraries

failed=()
for check in "${@:2}"; do
    echo "Running the check $check of $commit"
    run_check "$check" || failed+=("$check")
done
((${#failed[@]} == 0)) || { echo "error: these checks of $commit failed: ${failed[*]}" >&2; exit 1; }
