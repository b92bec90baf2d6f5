#!/bin/sh
# Print the queues of the default virtual host, with their replicas, as JSON.
list() {
    rabbitmqctl list_queues --quiet --timeout 15 --formatter json name type members online state "$@"
}

list slave_pids synchronised_slave_pids
rc=$?
# Versions without mirrored queues reject the mirror columns with exit code 64 (EX_USAGE).
[ $rc = 64 ] || exit $rc
list
