#!/usr/bin/env bash
# Not `sh`: dash drops variables with a hyphen in their name, such as CARGO_BIN_EXE_sim-cluster.
# `cargo xtask` starts the compiler through this script. It changes how the tests of the `dev` profile are compiled, and makes a
# crate's first compilation faster. Cargo does not rebuild anything when the script changes.

previous='' out_dir='' suffix='' cache='' without_cache=()
for argument; do
    case "$previous $argument" in
        "--out-dir "*) out_dir=$argument ;;
        "-C extra-filename="*) suffix=${argument#*=} ;;
        "-C incremental="*) cache=${argument#*=} ;;
    esac
    if [[ $previous == -C && $argument == incremental=* ]]; then
        unset "without_cache[$((${#without_cache[@]} - 1))]"
    else
        without_cache[${#without_cache[@]}]=$argument
    fi
    previous=$argument
done
# Cargo caps the lints of third-party crates.
[[ ${1##*/} == rustc && " $* " != *" --cap-lints "* && $out_dir =~ /debug/build/[^/]+/[^/]+/out$ ]] || exec "$@"

# Filling the incremental cache slows a build down, and pays only if the crate changes. So it starts with the second compilation.
if [[ -n $cache && ! -e $out_dir/$CARGO_CRATE_NAME$suffix.d ]] && ! compgen -G "$cache/$CARGO_CRATE_NAME-*" >/dev/null; then
    set -- "${without_cache[@]}"
fi

# Cargo gives a package's tests the optimisation level of its library. For these, optimising takes longer than running them.
case "$CARGO_PKG_NAME $CARGO_CRATE_NAME $* " in
    # Counts of allocations can depend on the level.
    "tidemill-types allocations "*) ;;
    # The package of the benchmark harness is optimised only for the instruction counts.
    "tidemill-bench tidemill_bench "* | "tidemill-group "*" --test "* | "tidemill-ledger "*" --test "* | \
        "tidemill-metadata "*" --test "* | "tidemill-proto "*" --test "* | "tidemill-runtime "*" --test "* | \
        "tidemill-transaction "*" --test "* | "tidemill-types "*" --test "* | "tidemill-sim model "*)
        set -- "$@" -C opt-level=0
        # Level 0 would turn debug assertions on.
        [[ " $* " == *" debug-assertions=on "* ]] || set -- "$@" -C debug-assertions=off
        ;;
esac

# Clippy's driver is the compiler with more lints. A target's tests include all of its code, so linting them as they are compiled saves
# checking everything a second time. Build scripts and the crates in sim/threads have no tests of their own. The `clippy` step of
# `cargo xtask test` reads the warnings, and runs `cargo clippy` for whatever was compiled without the driver.
if [[ " $* " == *" --test "* || $CARGO_CRATE_NAME == build_script_build || $CARGO_MANIFEST_DIR == */sim/threads/* ]]; then
    driver=${1%rustc}clippy-driver
    ! command -v "$driver" >/dev/null || exec "$driver" "$@"
fi
exec "$@"
