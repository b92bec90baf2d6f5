#!/bin/sh
# Usage: quorate-nova-purge CONFIG DAYS SECONDS
# Archives and purges the rows that Nova deleted more than DAYS ago, and begins no batch after SECONDS.
# The exit codes are those of https://docs.openstack.org/nova/latest/cli/nova-manage.html#db-archive-deleted-rows.
set -eu
config=$1
before=$(date --utc --date="${2:?} days ago" '+%F %T')
end=$(($(date +%s) + $3))

manage() { nova-manage --config-file="$config" --config-dir="$config.d" db "$@" --all-cells --before "$before"; }

# A purge is one transaction for each table. After --until-complete, that could stall Galera or exceed the limit of
# NDB, so each batch is purged at once. In Zed, a server with all the rows that refer to it counts as one row.
while [ "$(date +%s)" -lt "$end" ]; do
    archived=0 purged=0
    manage archive_deleted_rows --max_rows 250 --task-log || archived=$?
    # 1 means that rows were archived.
    [ $archived -le 1 ] || exit $archived
    manage purge --verbose || purged=$?
    # 3 means that there was nothing to purge.
    [ $purged = 0 ] || [ $purged = 3 ] || exit $purged
    [ $archived = 1 ] || exit 0
done
echo "The time for this run is over. The next run continues with the remaining rows."
