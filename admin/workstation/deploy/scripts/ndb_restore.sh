#!/bin/sh
# Usage: ndb_restore ACTION USER DATADIR [ARGUMENT]...
# Restores a backup of NDB. Only USER reads the backup, or touches the files in the data node's DATADIR.
#   unpack BIN ID NODES INCOMING      Unpacks and tests the parts of backup ID from the data nodes with the ids NODES.
#   set-aside JOB MARKER...           Renames the stopped data node's files, and removes the agent's MARKERs.
#   load BIN ID NODES DONE OPTION...  Loads the parts into an empty cluster, and then creates the file DONE.
#   end                               Removes the unpacked parts.
set -eu
umask 077
cd /
action=$1 user=$2 datadir=$3
shift 3
work=$datadir/quorate-restore

as_user() { setsid --wait runuser -u "$user" -- "$@"; }
fail() { echo "$*" >&2 && exit 1; }

restore() {
    part=$1
    shift
    # Oracle's packages have the servers in /usr/sbin, and the tools in /usr/bin.
    as_user env "PATH=$bin:/usr/bin" ndb_restore --no-defaults --backupid="$id" --nodeid="$part" \
        --backup-path="$work/$part" "$@"
}

case $action in
unpack)
    bin=$1 id=$2 nodes=$3
    as_user rm -rf "$work"
    trap 'as_user rm -rf "$work"' EXIT
    for node in $nodes; do
        file=$4/ndb-$node.tar.gz
        if as_user tar -tvz <"$file" | grep -q '^[^-d]'; then
            fail "the part of data node $node contains a link or a special file"
        fi
        as_user mkdir -p "$work/$node"
        # tar refuses a name with "..", and makes an absolute one relative.
        as_user nice -n 19 tar -C "$work/$node" -xz <"$file"
        restore "$node" --print-meta >/dev/null || fail "ndb_restore cannot read the part of data node $node"
    done
    as_user find "$work" -exec sync {} +
    trap - EXIT
    ;;
set-aside)
    job=$1
    shift
    status=0
    pgrep -u "$user" -x 'ndbd|ndbmtd' >/dev/null || status=$?
    # Continue only if pgrep exits with 1, the only code that means that there is no such process.
    [ $status != 0 ] || fail "a data node is still running. Stop it, and try again"
    [ $status = 1 ] || fail "pgrep cannot tell whether a data node is running"
    for files in "$datadir"/ndb_*_fs; do
        [ -e "$files" ] || continue
        kept=$files.before-restore-$job
        # Keep these files too. They probably come from a load that failed, but nothing proves that.
        [ ! -e "$kept" ] || kept=$files.unfinished-restore-$job-$(date +%s)
        as_user mv -T "$files" "$kept"
        [ ! -e "$datadir/quorate.timeline" ] || as_user mv -t "$kept" "$datadir/quorate.timeline"
    done
    as_user sync "$datadir"
    rm -f "$@"
    ;;
load)
    bin=$1 id=$2 nodes=$3 done=$4
    shift 4
    # The rows satisfy their unique indexes and foreign keys only when the logs of all parts have been applied.
    restore "${nodes%% *}" "$@" --restore-meta --disable-indexes
    for node in $nodes; do
        restore "$node" "$@" --restore-data
    done
    restore "${nodes%% *}" "$@" --rebuild-indexes
    touch "$done"
    ;;
end)
    as_user rm -rf "$work"
    ;;
esac
