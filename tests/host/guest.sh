#!/bin/bash
# The checks that run.sh makes in its guest, from the top of the checkout.
set -euxo pipefail
PATH=$PWD/.venv/bin:$PATH

[ "$(stat -f -c %T /sys/fs/cgroup)" = cgroup2fs ]
aa-enabled
[[ $(runuser -u nobody -- make lab 2>&1) == *"repeat this command with sudo"* ]]
make engine
docker version
quorate lab up --systemd --topology tests/host/topology.yaml
# These need the loop-mounted disks, the io controller, and the fencing gateway, which AppArmor confines.
quorate chaos run slow-disk-galera smoke-power-off --topology tests/host/topology.yaml --report /tmp/report
quorate lab down
[[ $(dmesg) != *'apparmor="DENIED"'* ]]
