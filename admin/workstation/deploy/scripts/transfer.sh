#!/bin/sh
# Usage: transfer make-empty|remove|size|reclaimable|digest|append|file-system PATH | read PATH OFFSET LENGTH
# Handles the large files of a backup, with a lower priority than the services have.
set -eu
umask 077
renice -n 10 $$ >/dev/null || true
path=$2

case $1 in
    make-empty)
        rm -rf -- "$path"
        mkdir -- "$path"
        ;;
    remove) rm -rf -- "$path" ;;
    # du also prints a total if a running server removes a file meanwhile.
    size) du --summarize --bytes --dereference-args -- "$path" | cut -f 1 ;;
    reclaimable)
        find "$path" -xdev -type f -links 1 -printf '%b\n' 2>/dev/null |
            awk '{ blocks += $1 } END { printf "%.0f\n", 512 * blocks }'
        ;;
    digest) sha256sum <"$path" ;;
    read) dd if="$path" iflag=skip_bytes,count_bytes skip="$3" count="$4" bs=1M status=none | base64 -w 0 ;;
    # Sync each piece, because gigabytes of dirty pages would delay the database's own fsync.
    append) dd of="$path" oflag=append conv=notrunc,fsync bs=1M status=none ;;
    file-system)
        while [ ! -e "$path" ]; do path=$(dirname "$path"); done
        stat --dereference --printf '{"device": %d, ' "$path"
        stat --file-system --printf '"block_size": %S, "blocks": %b, "free_blocks": %a}' "$path"
        ;;
    *) exit 2 ;;
esac
