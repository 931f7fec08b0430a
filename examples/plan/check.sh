#!/usr/bin/env bash
# Usage: check.sh BASE_COMMIT FOLDER
# Writes the plan of the checked-out change to plan.md, and fails unless the change may be merged.
set -euo pipefail

base=$(mktemp -d)
git worktree add --quiet --detach "$base" "$1"
trap 'git worktree remove --force "$base"' EXIT
# The change may be the one that adds the folder.
mkdir -p "$base/$2"

status=0
tidemill plan -f "$2" --base "$base/$2" -o markdown >plan.md || status=$?
if [[ $status == 1 && ${ALLOW_DESTRUCTIVE:-false} == true ]]; then
    status=0
fi
exit "$status"
