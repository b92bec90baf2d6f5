# RabbitMQ and MariaDB. The Erlang cookie and databases that the packages generate are deleted, because every node of
# every lab would otherwise share them. /etc/mysql/debian.cnf stays: it holds no password, and without it Debian's unit
# would skip the mariadb-upgrade that an operator's machine runs after each SST.
ARG BASE
FROM ${BASE}
RUN apt-get -q update && apt-get -q -y install rabbitmq-server mariadb-server mariadb-backup galera-4 rsync \
 && rm -rf /var/lib/rabbitmq/.erlang.cookie /var/lib/rabbitmq/mnesia /var/log/rabbitmq/* /var/log/mysql/* \
 && rm -rf /var/lib/mysql && install -d -o mysql -g mysql -m 0755 /var/lib/mysql \
 && mariadb-install-db --user=mysql --auth-root-authentication-method=socket --skip-test-db >/dev/null \
 && rm -f /var/lib/mysql/*.log /var/lib/mysql/aria_log_control.old \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
