#!/bin/sh
# Usage: ndb_backup ACTION USER DIRECTORY ID [ARGUMENT]...
# Takes NDB's backup number ID. DIRECTORY is the data node's BackupDataDir, where only USER touches files.
#   begin                 Removes what a killed run has left, and records ID for the next run.
#   take BIN OPTION...    Makes every data node write its part, with the ndb_mgm in the directory BIN.
#   pack FILE             Writes this node's part to FILE, and prints its size, or null if it took no part.
#   end                   Removes the part. Backups that an operator has taken stay.
set -eu
umask 077
cd /
action=$1 user=$2 directory=$3 id=$4
shift 4
part=$directory/BACKUP/BACKUP-$id
record=$directory/quorate-backup.id

as_user() { setsid --wait runuser -u "$user" -- "$@"; }
fail() { echo "$*" >&2 && exit 1; }

remove_recorded() {
    recorded=$(as_user head -c 10 "$record" 2>/dev/null | tr -cd 0-9)
    [ -z "$recorded" ] || as_user rm -rf "$directory/BACKUP/BACKUP-$recorded"
    as_user rm -f "$record"
}

case $action in
begin)
    remove_recorded
    [ ! -e "$part" ] || fail "$part exists already. Try again"
    echo "$id" | as_user tee "$record" >/dev/null
    ;;
take)
    bin=$1
    shift
    # Oracle's packages have the servers in /usr/sbin, and the tools in /usr/bin.
    as_user env "PATH=$bin:/usr/bin" ndb_mgm --no-defaults "$@" -e "START BACKUP $id SNAPSHOTEND WAIT COMPLETED"
    ;;
pack)
    if [ -d "$part" ]; then
        as_user nice -n 19 tar -C "$part" --create --use-compress-program='gzip -1' . >"$1"
        as_user du -sb "$part" | cut -f 1
    else
        echo null
    fi
    ;;
end)
    remove_recorded
    ;;
esac
