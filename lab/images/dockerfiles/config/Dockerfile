# Configuration shared by all nodes of all labs. Secrets are added when a lab is created.
ARG BASE
FROM ${BASE}
# `quorate deploy` would disable the first of these units too, but only after three nodes have started them in vain.
RUN systemctl disable apache2 haproxy keystone mariadb memcached nova-api rabbitmq-server \
 && for unit in cron logd nova-api-metadata pcsd pcsd-ruby; do systemctl disable $unit || true; done
COPY files/ /
# `quorate deploy` makes the first two corrections too, but the tests of single agents use this image without it.
RUN sed -i 's/^apparmor-profile/#&/; /^plugins/s/,apparmor//' /etc/keystone/keystone-uwsgi.ini \
 && a2dissite -q default-ssl \
 && rm -f /etc/apache2/sites-enabled/000-default.conf \
 && install -d -m 0755 /etc/quorate \
 && install -d -o mysql -g adm -m 0750 /var/log/mysql \
 && install -d -o keystone -g keystone -m 0700 /etc/keystone/fernet-keys /etc/keystone/credential-keys \
 && chmod 0755 /usr/lib/quorate-lab/boot /usr/sbin/fence_quorate_lab
