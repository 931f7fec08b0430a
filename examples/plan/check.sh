#!/usr/bin/env bash
# Usage: check.sh BASE_COMMIT FOLDER [FLAGS_OF_PLAN]
# Writes the plan of the checked-out change to plan.md, and fails unless the change may be merged.
set -euo pipefail
trap 'exit 2' ERR
echo "The manifests could not be compared. The job's log says why." >plan.md

folder=$2
# The folder's path from the root of its repository, however it was given.
prefix=$(git -C "$folder" rev-parse --show-prefix)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git -C "$folder" worktree add --quiet --detach "$work/base" "$1"
trap 'git -C "$folder" worktree remove --force "$work/base"; rm -rf "$work"' EXIT
# The change may be the one that adds the folder.
mkdir -p "$work/base/$prefix"

status=0
tidemill plan -f "$folder" --base "$work/base/$prefix" -o markdown "${@:3}" >plan.md || status=$?
# A new folder may be a renamed one, whose deletions the plan cannot see.
if [[ $status == 0 ]] && grep -q '^\*\*The base is empty' plan.md; then
    status=1
fi
if [[ $status == 1 && ${ALLOW_DESTRUCTIVE:-false} == true ]]; then
    status=0
fi
exit "$status"
