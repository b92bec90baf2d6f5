# MySQL Cluster, from the image that it was built into (lab/images/mysql_cluster.py), and an empty SQL node: only a lab with NDB has it.
ARG BASE
FROM ${BASE}
COPY --from=@PREFIX@ /mysql-cluster /opt/mysql-cluster
# What would be the same identity on every node (auto.cnf) or key (*.pem) goes; the server makes its own when it starts.
# Nobody but the machine's own root is root there.
RUN install -d -o mysql -g mysql -m 0750 /var/lib/mysql-files /var/lib/mysql-cluster/mgmd /var/lib/mysql-cluster/data \
      /var/lib/mysql-cluster/sql \
 && printf '%s\n' "INSTALL PLUGIN auth_socket SONAME 'auth_socket.so';" "ALTER USER root@localhost IDENTIFIED WITH auth_socket;" \
      >/tmp/root.sql \
 && /opt/mysql-cluster/bin/mysqld --no-defaults --user=mysql --initialize-insecure --datadir=/var/lib/mysql-cluster/sql \
      --plugin-dir=/opt/mysql-cluster/plugin --init-file=/tmp/root.sql --innodb-redo-log-capacity=8M \
 && rm -f /tmp/root.sql /var/lib/mysql-cluster/sql/auto.cnf /var/lib/mysql-cluster/sql/*.pem
