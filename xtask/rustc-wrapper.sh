#!/usr/bin/env bash
# Not `sh`: dash drops variables with a hyphen in their name, such as CARGO_BIN_EXE_sim-cluster.
# `cargo xtask` starts the compiler through this script. Cargo gives a package's tests the optimisation level of its library.
# For the tests named here, optimising takes longer than running them, so this turns it off. Their libraries stay optimised.

case "${CARGO_PKG_NAME:-} ${CARGO_CRATE_NAME:-} $* " in
    # Counts of allocations can depend on the level.
    "tidemill-types allocations "*) exec "$@" ;;
    # The benchmark harness. Its package is optimised only for the instruction counts.
    "tidemill-bench tidemill_bench "*) ;;
    "tidemill-group "*" --test "* | "tidemill-ledger "*" --test "* | "tidemill-metadata "*" --test "*) ;;
    "tidemill-proto "*" --test "* | "tidemill-runtime "*" --test "*) ;;
    "tidemill-transaction "*" --test "* | "tidemill-types "*" --test "*) ;;
    *) exec "$@" ;;
esac

case " $* " in
    *" opt-level="[12]" "*) ;;
    # Only the `dev` profile gives these packages level 1 or 2.
    *) exec "$@" ;;
esac

# Level 0 would turn debug assertions on.
case " $* " in
    *" debug-assertions=on "*) exec "$@" -C opt-level=0 ;;
    *) exec "$@" -C opt-level=0 -C debug-assertions=off ;;
esac
