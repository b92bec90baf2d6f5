#!/bin/sh
# Mount full file systems over the logs of MariaDB and RabbitMQ, and kill both.
set -e
for name in mysql rabbitmq; do
    mount -t tmpfs -o "size=64k,uid=$(id -u $name)" log /var/log/$name
    head -c 1M /dev/zero >/var/log/$name/filler || true
done
systemctl kill -s KILL mariadb rabbitmq-server
