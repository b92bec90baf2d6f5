# Keystone and nova-api. Their databases are configured later, when a lab is provisioned.
ARG BASE
FROM ${BASE}
RUN printf '%s\n' \
      'dbconfig-common dbconfig-common/dbconfig-install boolean false' \
      'keystone keystone/configure_db boolean false' \
      'keystone keystone/create-admin-tenant boolean false' \
      'keystone keystone/register-endpoint boolean false' \
      'nova-common nova/configure_db boolean false' \
      'nova-common nova/configure_rabbit boolean false' \
      'nova-common nova/register-endpoint boolean false' \
    | debconf-set-selections \
 && apt-get -q update && apt-get -q -y install keystone nova-api uwsgi-plugin-python3 python3-memcache \
 && rm -rf /etc/keystone/fernet-keys /etc/keystone/credential-keys /var/log/keystone/* /var/log/nova/* \
 && rm -f /var/lib/keystone/*.sqlite /var/lib/keystone/keystonedb /var/lib/nova/*.sqlite /var/lib/nova/novadb \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
