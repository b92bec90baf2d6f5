# NDB labs only: the binaries built by lab/images/mysql_cluster.py, and an initialized SQL node data directory.
ARG BASE
FROM ${BASE}
COPY --from=@PREFIX@ /mysql-cluster /opt/mysql-cluster
# Delete the server UUID (auto.cnf) and keys (*.pem), so that each node generates its own at startup. With auth_socket,
# only the system's root user can log in as root.
RUN install -d -o mysql -g mysql -m 0750 /var/lib/mysql-files /var/lib/mysql-cluster/mgmd /var/lib/mysql-cluster/data \
      /var/lib/mysql-cluster/sql \
 && printf '%s\n' "INSTALL PLUGIN auth_socket SONAME 'auth_socket.so';" "ALTER USER root@localhost IDENTIFIED WITH auth_socket;" \
      >/tmp/root.sql \
 && /opt/mysql-cluster/bin/mysqld --no-defaults --user=mysql --initialize-insecure --datadir=/var/lib/mysql-cluster/sql \
      --plugin-dir=/opt/mysql-cluster/plugin --init-file=/tmp/root.sql --innodb-redo-log-capacity=8M \
 && rm -f /tmp/root.sql /var/lib/mysql-cluster/sql/auto.cnf /var/lib/mysql-cluster/sql/*.pem
