#!/bin/sh
# Usage: ndb_prepare SERVICE USER DATADIR
# Creates the account and the directories of one of MySQL Cluster's services. A directory with files is not changed.
set -eu
umask 022
user=$2
cd /

if ! id "$user" >/dev/null 2>&1; then
    groupadd --system --force "$user"
    useradd --system --gid "$user" --no-create-home --home-dir /nonexistent --shell /bin/false "$user"
fi

provide() {
    # Create the directory as the service's user if another account can write to a parent directory. That account could
    # redirect root with a link.
    if namei --long "$1" 2>/dev/null | awk '/^d/ && ($2 != "root" || $1 ~ /^.....w|w.$/) { found = 1 } END { exit !found }'; then
        runuser -u "$user" -- mkdir -p -m 750 "$1"
    elif [ -z "$(find "$1/" -mindepth 1 -maxdepth 1 ! -name lost+found 2>/dev/null)" ]; then
        install -d -o "$user" -g "$(id -g "$user")" -m 750 "$1"
    fi
}

provide "$3"
[ "$1" = ndb-sql ] || exit 0
# This is the default of secure_file_priv in packaged servers, which do not start without it.
[ -e /var/lib/mysql-files ] || provide /var/lib/mysql-files
# MariaDB's client conflicts with Oracle's packages. Their client takes its place in our commands and messages.
if ! command -v mariadb >/dev/null && [ -x /usr/bin/mysql ]; then ln -sT /usr/bin/mysql /usr/local/bin/mariadb; fi
