# Pacemaker, Corosync, and the tools needed for debugging and tests.
ARG BASE
FROM ${BASE}
RUN apt-get -q update && apt-get -q -y install \
      pacemaker corosync crmsh pcs resource-agents pacemaker-cli-utils libxml2-utils \
      iptables iproute2 iputils-ping procps psmisc socat haproxy curl less ca-certificates \
      python3 python3-pymysql python3-pika \
 && rm -f /etc/corosync/authkey /etc/corosync/corosync.conf /etc/pacemaker/authkey \
 && rm -f /var/lib/pacemaker/cib/* \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
