#!/bin/sh
# Usage: ndb_survey PREFIX [PROGRAM USER DATADIR]...
# Prints what this machine has of MySQL Cluster as JSON, and changes nothing. ndb/setup.py declares the type.
export LC_ALL=C
prefix=$1
shift
exec 2>/dev/null

flag() { if "$@" >/dev/null; then echo true; else echo false; fi; }
has_files() { find "$1/" -mindepth 1 -maxdepth 1 ! -name lost+found -print -quit | grep -q .; }

# Prints the program's version if it is part of MySQL Cluster. A plain MySQL server has no NDB options. Root does not
# run the program, because the service's account may own it.
version() {
    account=$(id -un "$2") || account=nobody
    if [ "$(id -u)" = 0 ]; then set -- setsid --wait runuser -u "$account" -- "$1"; else set -- "$1"; fi
    banner=$(timeout 20 "$@" --no-defaults --version </dev/null)
    case $banner in
        *ndb-[0-9]*) ;;
        *) timeout 20 "$@" --no-defaults --verbose --help </dev/null | grep -q ndb-connectstring || return ;;
    esac
    echo "$banner" | sed -nE 's/.*(ndb-| Ver )([0-9]+\.[0-9]+\.[0-9]+).*/\2/p' | head -n 1
}

is_unmounted() {
    for path in "$(realpath -ms "$1")" "$(realpath -m "$1")"; do
        while [ -n "$path" ]; do
            if [ -L "$path" ] && [ ! -e "$path" ]; then return 0; fi
            if ! mountpoint -q "$path"; then
                findmnt --fstab --mountpoint "$path" >/dev/null && return 0
                [ -f "/etc/systemd/system/$(systemd-escape --path "$path").mount" ] && return 0
            fi
            path=${path%/*}
        done
    done
    return 1
}

directory() {
    if [ -e "$1/mysql.ibd" ]; then echo database
    elif is_unmounted "$1"; then echo unmounted
    elif [ -d "$1/.initializing" ] || [ -d "$1/.initialized" ]; then echo unfinished
    elif has_files "$1"; then echo other
    else echo empty
    fi
}

client=
if command -v mariadb >/dev/null; then client=mariadb; elif [ -x /usr/bin/mysql ]; then client=mysql; fi

aio=libaio1t64 missing=
if grep -q '^VERSION_ID="12"' /etc/os-release; then aio=libaio1; fi
for package in $aio libnuma1 libncurses6; do
    dpkg-query --status "$package" | grep -q '^Status: .* installed' || missing="${missing:+$missing, }\"$package\""
done

printf '{"architecture": "%s", "has_prefix": %s, "free_kib": %d, "archive": "%s", "client": "%s",\n' \
    "$(dpkg --print-architecture)" "$(flag has_files "$prefix")" \
    "$(df -k --output=avail "${prefix%/*}" | tail -n 1)" \
    "$(timeout 5 dd if="$prefix/archive.sha256" iflag=nofollow,nonblock bs=64 count=1 | tr -cd 0-9a-f)" "$client"
printf '"missing_libraries": [%s], "services": [' "$missing"
while [ $# -gt 0 ]; do
    printf '{"has_program": %s, "version": "%s", "has_account": %s, "directory": "%s"}' \
        "$(flag test -e "$1")" "$(version "$1" "$2")" "$(flag id "$2")" "$(directory "$3")"
    shift 3
    [ $# = 0 ] || echo ,
done
echo ']}'
