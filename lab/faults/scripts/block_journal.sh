#!/bin/sh
# Stop journald and fill its syslog socket, so that the next message blocks its sender.
# The watchdog of systemd restarts journald after at most three minutes.
pkill -STOP -x systemd-journal || { echo 'journald does not run' >&2; exit 1; }
for _ in $(seq 2000); do
    timeout 1 logger 'A fault of the lab fills this socket'
    [ $? != 124 ] || exit 0
done
echo 'the syslog socket does not block' >&2
exit 1
