#!/bin/bash
# Mount a file system in a container that has the privileges of a lab node (container_options() in lab/docker/systemd.py).
# The image consists of this host's mount program and its libraries, so nothing is downloaded. It is removed again.
set -euo pipefail

readonly NAME=quorate-setup-$$
trap '{ docker rm --force $NAME || true; docker rmi $NAME || true; } >/dev/null 2>&1' EXIT

program=$(command -v mount)
{ echo "$program" && ldd "$program" | grep -o '/[^ ]*'; } | cut -c 2- | sort -u |
    tar --create --dereference --directory / --files-from - | docker import - $NAME >/dev/null
docker run --name $NAME --cgroupns private --security-opt apparmor=unconfined --security-opt label=disable \
    --cap-add={NET_ADMIN,SYS_NICE,IPC_LOCK,SYS_PTRACE,SYS_ADMIN} $NAME "$program" -n -t tmpfs none /etc
