#!/bin/sh
# publish.sh DIRECTORY STORE KEY - publish the files of DIRECTORY as one version.
#
# Run it under an exclusive `pawlctl lock`. STORE is a directory or an rclone remote that
# has only these versions. KEY gets the name of the current one. See docs/develop/fencing.md.
set -eu
directory=$1 store=$2 key=$3 version=$PAWL_FENCING_TOKEN

previous=$(pawlctl get "$key" --print-value-only)
if [ "${previous:-0}" -ge "$version" ]; then
    echo "publish.sh: version $previous is already published, so version $version can no longer be changed" >&2
    exit 1
fi
rclone sync "$directory" "$store/$version"
pawlctl put "$key" "$version" --fenced >/dev/null

# Tokens only increase, so a version before the previous one is never published again. That is
# still true if this holder has lost its lock by now.
versions=$(rclone lsf --dirs-only --dir-slash=false "$store")
for old in $versions; do
    if [ "$old" -lt "${previous:-0}" ]; then
        rclone purge "$store/$old"
    fi
done
