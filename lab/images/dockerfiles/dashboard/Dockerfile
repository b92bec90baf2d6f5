# Horizon under Apache.
ARG BASE
FROM ${BASE}
# The C scanner of pyScss randomly misparses style sheets (https://github.com/Kronuz/pyScss/issues/323). That fails only
# the package's configure step, so retry that step.
RUN apt-get -q update && { apt-get -q -y install openstack-dashboard openstack-dashboard-apache apache2 \
      || dpkg --configure --pending; } \
 && rm -rf /var/log/apache2/* \
 && find /etc/openstack-dashboard /var/lib/openstack-dashboard /usr/share/openstack-dashboard \
      -name '*secret_key*' -type f -delete \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
