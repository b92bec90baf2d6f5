# Configuration shared by all nodes of all labs. Secrets are added when a lab is created.
ARG BASE
FROM ${BASE}
# `quorate deploy` would disable the first of these units too, but only after three nodes have started them in vain.
RUN systemctl disable apache2 haproxy keystone mariadb memcached nova-api rabbitmq-server \
 && for unit in cron logd nova-api-metadata pcsd pcsd-ruby; do systemctl disable $unit || true; done
COPY files/ /
# uWSGI settings:
# - No AppArmor profile for Keystone: it makes uWSGI exit in a container.
# - Two workers, forked after the application is loaded (Debian uses lazy-apps). After a total outage all nodes boot
#   together on two cores, and this cuts the recovery time from 95 s to 82 s.
# - One thread per worker. With more, Nova's eventlet deadlocks, and Keystone returns 403 while another thread is
#   loading the policy.
RUN sed -i -e '/^apparmor-profile/d' -e 's/^plugins = python3,apparmor/plugins = python3/' \
      -e 's/^processes = .*/processes = 2/' -e 's/^threads = .*/threads = 1/' /etc/keystone/keystone-uwsgi.ini \
 && sed -i -e 's/^processes = .*/processes = 2/' /etc/nova/nova-api-uwsgi.ini \
 && sed -i -e 's/^lazy-apps = .*/lazy-apps = false/' /etc/keystone/keystone-uwsgi.ini /etc/nova/nova-api-uwsgi.ini \
 && a2dissite -q default-ssl \
 && rm -f /etc/apache2/sites-enabled/000-default.conf \
 && install -d -m 0755 /etc/quorate \
 && install -d -o mysql -g adm -m 0750 /var/log/mysql \
 && install -d -o keystone -g keystone -m 0700 /etc/keystone/fernet-keys /etc/keystone/credential-keys \
 && chmod 0755 /usr/lib/quorate-lab/boot /usr/sbin/fence_quorate_lab
