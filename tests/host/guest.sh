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
python tests/host/faults.py
quorate lab down
set +x
[[ $(dmesg) != *'apparmor="DENIED"'* ]]
