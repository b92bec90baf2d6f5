#!/bin/sh
# Usage: install_keepalived.sh KEEPALIVED_CONF <haproxy.cfg
set -e
cat >/etc/haproxy/haproxy.cfg
haproxy -c -q -f /etc/haproxy/haproxy.cfg
/usr/lib/quorate-lab/packages '' install '' keepalived </dev/null
printf '%s' "$1" >/etc/keepalived/keepalived.conf
cat >/etc/keepalived/haproxy_answers <<'END'
#!/bin/sh
echo 'show info' | socat - UNIX-CONNECT:/run/haproxy/admin.sock | grep -q '^Pid:'
END
chmod 755 /etc/keepalived/haproxy_answers
systemctl enable keepalived
