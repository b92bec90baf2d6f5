#!/bin/sh
# Usage: await_replicas SECONDS all|mirrors
# Waits until the replicated queues can do without this node's broker.
[ "$2" = mirrors ] || rabbitmq-upgrade --quiet --timeout "$1" await_online_quorum_plus_one || exit
# RabbitMQ 4 has no mirrors, and answers this command with 64 (EX_USAGE).
rabbitmq-upgrade --quiet --timeout "$1" await_online_synchronized_mirror || [ $? = 64 ]
