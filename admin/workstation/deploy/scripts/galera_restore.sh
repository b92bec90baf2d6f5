#!/bin/sh
# Usage: galera_restore ACTION DATADIR USER [ARGUMENT...]
# Each function below is an action, and can be repeated after an interruption.
# DATADIR is never renamed, because it can be a mount point. Within one file system, hard links replace the copying.
set -eu
umask 077
action=$1 datadir=$2 user=$3
shift 3
staged=$datadir.restore
parent=$(dirname "$datadir")
no_uuid=00000000-0000-0000-0000-000000000000
# Debian gives this id to no account: https://www.debian.org/doc/debian-policy/ch-opersys.html#uid-and-gid-classes
unused_id=65533
cd /
# mariabackup keeps every table open.
# shellcheck disable=SC3045  # Debian's dash has these options.
ulimit -n "$(ulimit -H -n)"

fail() { echo "$*" >&2 && exit 1; }
as_server() { setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups --reset-env "$@"; }
as_stranger() { nice setpriv --reuid=$unused_id --regid=$unused_id --clear-groups --no-new-privs "$@"; }
can_link() { [ "$(findmnt -no ID --target "$datadir/.")" = "$(findmnt -no ID --target "$parent")" ]; }
copy_method() { if can_link; then echo --link; else echo --reflink=auto; fi; }

require_stopped() {
    status=0
    pgrep -u "$user" -x 'mariadbd|mysqld' >/dev/null || status=$?
    # Continue only if pgrep exits with 1, the only code that means that there is no such process.
    [ $status != 0 ] || fail "MariaDB is running, so $datadir was not touched"
    [ $status = 1 ] || fail "pgrep cannot tell whether MariaDB is running, so $datadir was not touched"
}

write_grastate() {
    printf '# GALERA saved state\nversion: 2.1\nuuid:    %s\nseqno:   %s\nsafe_to_bootstrap: 0\n' "$1" "$2" |
        as_server dd of="$datadir/grastate.dat" status=none
}

# Refuses a layout that the other actions cannot handle. Prints whether hard links work, in JSON.
examine() {
    [ -d "$datadir" ] || fail "$datadir is missing: create it for the user $user"
    [ -n "$(find "$parent/." -maxdepth 0 -user root ! -perm /022)" ] || fail "only root may be able to write to $parent"
    pattern='innodb.(data.home.dir|log.group.home.dir|undo.directory)|aria.log.dir.path'
    options=$(as_server my_print_defaults --mysqld) || fail "MariaDB's option files cannot be read"
    if option=$(printf '%s\n' "$options" | grep -m 1 -oE "$pattern"); then
        fail "a restore needs all data in $datadir, but the option $option is set"
    fi
    if can_link; then echo true; else echo false; fi
}

# Unpacks and prepares the backup. Argument: STREAM. The stream contains paths and options, so it is unpacked by a user
# who cannot reach the current data.
unpack() {
    trap discard EXIT
    discard
    install -d -o $unused_id -m 700 "$staged"
    as_stranger mbstream --extract --directory="$staged" <"$1"
    as_stranger mariabackup --prepare --target-dir="$staged"
    [ -d "$staged/mysql" ] || fail "the backup has no database mysql"
    chown -R --no-dereference "$user:" "$staged"
    sync --file-system "$staged"
    trap - EXIT
}

discard() { rm -rf -- "$staged"; }

# Copies the current data and the markers to DIRECTORY, which gets its name only when the copy is complete. Arguments:
# DIRECTORY MARKER...
keep() {
    kept=$1
    shift
    [ ! -d "$kept" ] || return 0
    require_stopped
    rm -rf -- "$kept.partial"
    mkdir "$kept.partial"
    cp --archive "$(copy_method)" "$datadir/." "$kept.partial/$(basename "$datadir")"
    for marker; do
        if [ -e "$marker" ]; then cp --archive "$marker" "$kept.partial/"; fi
    done
    sync --file-system "$kept.partial"
    mv -T "$kept.partial" "$kept"
    sync "$parent"
}

# Deletes the data and the markers, but not the files of the machine or of its packages. Arguments: those of keep.
empty() {
    require_stopped
    [ -d "$1" ] || fail "the copy $1 is missing, so $datadir was not touched"
    shift
    PATH=/usr/bin:/bin find "$datadir/" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name '*.pem' \
        ! -name 'debian-*.flag' ! -name '*_upgrade_info' -execdir rm -rf {} +
    rm -f -- "$@"
}

# Replaces the data with the prepared backup, under the new cluster UUID. Arguments: UUID, and those of keep.
install_backup() {
    uuid=$1
    shift
    [ -d "$staged/mysql" ] || fail "$staged is missing, so $datadir was not touched"
    empty "$@"
    as_server cp --recursive --remove-destination "$(copy_method)" "$staged/." "$datadir/"
    write_grastate "$uuid" 1
    sync --file-system "$datadir/." "$parent"
}

# Empties the node so that it joins with an SST, as the agent's Datadir.reset() does. Arguments: those of keep.
await_sst() {
    empty "$@"
    printf %s $no_uuid >"$datadir.joining"
    write_grastate $no_uuid -1
    sync --file-system "$datadir/." "$parent"
}

"$action" "$@"
