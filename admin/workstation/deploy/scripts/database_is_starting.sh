#!/bin/sh
# Succeeds while MariaDB is starting, or is upgrading its system tables.
# The unit starts debian-start before it becomes active, and that starts the upgrade at once. Only a young debian-start
# counts: its last query can wait for hours, because a server that was still joining never answered it.
# shellcheck disable=SC2009  # pgrep cannot select the young processes.
test "$(systemctl is-active mariadb)" = activating || ps -C debian-start -o etimes= | grep -qx ' *[0-9]' ||
    pgrep -u root -x 'mysql_upgrade|mariadb-upgrade'
