#!/bin/sh
# Wait until the default virtual host runs again. Otherwise restart it, and fail.
set -e
tries=0
until rabbitmqctl eval 'true = rabbit_vhost_sup_sup:is_vhost_alive(<<"/">>).' >/dev/null; do
    [ $((tries += 1)) -lt 15 ] ||
        { rabbitmqctl restart_vhost >&2; echo 'the virtual host was not restarted' >&2; exit 1; }
    sleep 3
done
