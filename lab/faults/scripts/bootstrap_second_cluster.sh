#!/bin/sh
# Usage: bootstrap_second_cluster.sh STATEMENT
# Bootstrap a Galera cluster on this node while it is in maintenance mode, and run STATEMENT there.
set -e
trap 'crm_attribute --node "$(crm_node --name)" --name maintenance --delete' EXIT
crm_attribute --node "$(crm_node --name)" --name maintenance --update on
crm_resource --wait --timeout=30
sleep 2
systemctl stop mariadb
sed -i 's/safe_to_bootstrap: 0/safe_to_bootstrap: 1/' /var/lib/mysql/grastate.dat
galera_new_cluster
mariadb -e "$1"
