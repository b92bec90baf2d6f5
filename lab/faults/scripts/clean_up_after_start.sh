#!/bin/sh
# Kill the broker, and clean up its resource during the first monitor after its start. Note its new pid.
set -e
systemctl kill -s KILL rabbitmq-server; sleep 3
timeout 90 sh -c 'until ss -Hltn sport = :5672 or sport = :5671 | grep -q .; do sleep 0.5; done'
timeout 60 sh -c 'until pgrep -f "[r]abbitmq monitor" && ! pgrep -f "[r]abbitmq start"; do sleep 0.1; done'
cp /run/quorate/rabbitmq.pid /run/chaos.pid
quorate-recover rabbitmq --cleanup
