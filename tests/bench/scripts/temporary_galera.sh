#!/bin/sh
# Usage: temporary_galera.sh start PORT ADDRESS [PEER:PORT] | stop PORT
# Runs a Galera member beside the lab's database, on the same disk as NDB and with the rendered durability.
# It uses four ports from PORT, the second for its peers. It ends by itself after an hour.
set -eu
port=$2
home=/var/lib/bench-galera-$port

start-stop-daemon --stop --quiet --oknodo --retry KILL/10 --user mysql --name mariadbd --pidfile "$home/pid"
rm -rf "$home"
[ "$1" = start ] || exit 0

install -d -o mysql -g mysql -m 700 "$home" "$home/data"
cat >"$home/my.cnf" <<END
[mysqld]
user = mysql
datadir = $home/data
socket = $home/socket
pid_file = $home/pid
bind_address = $3
port = $port
skip_name_resolve
binlog_format = ROW
innodb_flush_log_at_trx_commit = 1
innodb_log_file_size = 16M
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_provider_options = "gcache.size=16M;gmcast.listen_addr=tcp://$3:$((port + 1))"
wsrep_cluster_name = bench
wsrep_cluster_address = gcomm://${4-}
wsrep_node_address = $3:$((port + 1))
wsrep_sst_receive_address = $3:$((port + 3))
END
[ -n "${4-}" ] || mariadb-install-db --defaults-file="$home/my.cnf" --skip-test-db --wsrep-on=OFF >&2
cd "$home"
setsid timeout 3600 mariadbd --defaults-file="$home/my.cnf" >log 2>&1 </dev/null &
until mariadb --no-defaults --socket="$home/socket" -e "SHOW STATUS LIKE 'wsrep_local%'" 2>&1 | grep -q Synced; do
    kill -0 $! || { tail -n 20 log >&2; exit 1; }
    sleep 0.5
done
