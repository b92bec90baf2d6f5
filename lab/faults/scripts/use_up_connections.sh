#!/bin/sh
# Usage: use_up_connections.sh PATTERN
# Lower max_connections, and fill it with sleeping clients. PATTERN matches their command lines.
set -e
mariadb -Ne 'SELECT @@max_connections' >/root/max_connections
in_use=$(mariadb -Ne "SHOW STATUS LIKE 'Threads_connected'" | cut -f 2)
mariadb -e "SET GLOBAL max_connections=$((in_use + 10))"
for _ in $(seq 12); do mariadb -e 'SELECT SLEEP(600)' >/dev/null 2>&1 & sleep 0.2; done
# Root may also take the reserved connection.
while ! mariadb -e 'SELECT 1'; do kill "$(pgrep -nxf "$1")"; sleep 6; done
