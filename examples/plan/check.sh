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

# Prints the path of the manifests in folder $1. A kustomization is first built into the file $2.
manifests() {
    if [[ -f $1/kustomization.yaml ]] && command -v kubectl >/dev/null; then
        kubectl kustomize "$1" >"$2" || exit 2
        echo "$2"
    else
        echo "$1"
    fi
}
new=$(manifests "$folder" "$work/new.yaml")
# The change may repair a base that does not build. Its files are then compared as they are.
is_base_built=true
base=$(manifests "$work/base/$prefix" "$work/base.yaml") || { base=$work/base/$prefix; is_base_built=false; }

status=0
tidemill plan -f "$new" --base "$base" -o markdown "${@:3}" >plan.md || status=$?
if [[ $is_base_built == false ]]; then
    printf '\n**The base does not build, so this plan may miss deletions.**\n' >>plan.md
    status=$((status == 0 ? 1 : status))
fi
# A new folder may be a renamed one, whose deletions the plan cannot see.
if [[ $status == 0 ]] && grep -q '^\*\*The base is empty' plan.md; then
    status=1
fi
if [[ $status == 1 && ${ALLOW_DESTRUCTIVE:-false} == true ]]; then
    status=0
fi
exit "$status"
