#!/bin/sh
# Usage: prepare UNITS DC_DEADTIME
# Stops the standalone services of a new node. What their first start has left behind would keep the node out of the
# cluster, so it is moved to /var/backups. Nothing is deleted.
set -e
units=$1 deadtime=$2

# Check again that the machine is unused, because the plan may have waited for its confirmation for a long time.
if [ -e /var/lib/mysql/grastate.dat ] || grep -qs '<primitive ' /var/lib/pacemaker/cib/cib.xml; then
    echo "this machine has been part of a cluster, so its services were not touched"
    exit 1
fi

if [ -d /run/systemd/system ]; then
    set --
    for unit in pacemaker corosync $units; do
        if [ "$(systemctl is-enabled "$unit" 2>/dev/null)" = enabled ]; then systemctl disable "$unit"; fi
        if [ "$(systemctl show -p LoadState --value "$unit")" = loaded ]; then set -- "$@" "$unit"; fi
    done
    # Stop all units in one systemd transaction. Otherwise an unconfigured service that keeps restarting would start the
    # back ends that its unit wants.
    if [ $# -gt 0 ]; then
        systemctl stop "$@"
        systemctl reset-failed "$@" 2>/dev/null || true
    fi
fi

for directory in /var/lib/pacemaker/cib /var/lib/rabbitmq/mnesia; do
    if [ -n "$(ls -A $directory 2>/dev/null)" ]; then
        backup=$(mktemp -d /var/backups/before-quorate.XXXXXX)
        # With -execdir, the service's account cannot redirect the move by replacing the directory with a link.
        PATH=/usr/bin:/bin find $directory -mindepth 1 -maxdepth 1 -execdir mv -t "$backup" {} +
    fi
done

if [ -n "$deadtime" ]; then
    # Write dc-deadtime into an initial CIB, because Pacemaker reads it before there is a DC that could change the CIB.
    seed=$(mktemp)
    cibadmin --empty >"$seed"
    CIB_file=$seed crm_attribute --name dc-deadtime --update "$deadtime"
    install -o hacluster -g haclient -m 600 "$seed" /var/lib/pacemaker/cib/cib.xml
    rm -f "$seed" "$seed.sig"
fi
