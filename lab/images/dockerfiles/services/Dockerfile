# The cluster stack, the default services, and the tools for debugging and tests.
# The script of `quorate deploy` installs them, because it needs much less CPU time than apt alone.
ARG BASE
FROM ${BASE}
COPY packages.sh /usr/lib/quorate-lab/packages
RUN printf '%s\n' \
      'dbconfig-common dbconfig-common/dbconfig-install boolean false' \
      'keystone keystone/configure_db boolean false' \
      'keystone keystone/create-admin-tenant boolean false' \
      'keystone keystone/register-endpoint boolean false' \
      'nova-common nova/configure_db boolean false' \
      'nova-common nova/configure_rabbit boolean false' \
      'nova-common nova/register-endpoint boolean false' \
    | debconf-set-selections \
 && /usr/lib/quorate-lab/packages '' install '' \
      pacemaker corosync crmsh pcs resource-agents pacemaker-cli-utils libxml2-utils \
      iptables iproute2 iputils-ping procps psmisc socat haproxy curl less ca-certificates \
      python3 python3-cryptography python3-keystoneauth1 python3-pika python3-prometheus-client python3-pymysql \
      rabbitmq-server mariadb-server mariadb-backup galera-4 rsync \
      keystone nova-api uwsgi-plugin-python3 python3-memcache \
      openstack-dashboard openstack-dashboard-apache apache2 \
# Every node of every lab would otherwise share the keys and databases that the packages have generated.
 && rm -rf /etc/corosync/authkey /etc/corosync/corosync.conf /etc/pacemaker/authkey /var/lib/pacemaker/cib/* \
      /var/lib/rabbitmq/.erlang.cookie /var/lib/rabbitmq/mnesia /etc/keystone/fernet-keys /etc/keystone/credential-keys \
      /var/lib/keystone/*.sqlite /var/lib/keystone/keystonedb /var/lib/nova/*.sqlite /var/lib/nova/novadb \
      /var/log/rabbitmq/* /var/log/mysql/* /var/log/keystone/* /var/log/nova/* /var/log/apache2/* \
 && find /etc/openstack-dashboard /var/lib/openstack-dashboard /usr/share/openstack-dashboard \
      -name '*secret_key*' -type f -delete \
# /etc/mysql/debian.cnf stays: it holds no password, and without it Debian's unit would skip the mariadb-upgrade that
# an operator's machine runs after each SST.
 && rm -rf /var/lib/mysql && install -d -o mysql -g mysql -m 0755 /var/lib/mysql \
 && mariadb-install-db --user=mysql --auth-root-authentication-method=socket --skip-test-db >/dev/null \
 && rm -f /var/lib/mysql/*.log /var/lib/mysql/aria_log_control.old \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
