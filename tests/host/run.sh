#!/bin/bash
# Run the lab on stock Debian 13, which has cgroup v2 and AppArmor, in QEMU. `make stage STAGE=host` calls this as root.
#
# Software emulation is up to forty times slower, so the downloads and the lab's images are prepared outside the guest.
# The guest has no network, apart from an ssh port on this machine's loopback address.
set -euo pipefail

readonly WORK=$PWD/.state/host ROOT=$PWD/.state/host/root LOG=$PWD/.state/log/host.log
readonly SSH_PORT=22013

step() { echo "host: $*"; }
guest() {
    ssh -q -i "$WORK/key" -p $SSH_PORT -o BatchMode=yes -o ConnectTimeout=30 -o StrictHostKeyChecking=no \
        -o UserKnownHostsFile=/dev/null root@127.0.0.1 "$@"
}
# Arguments: the seconds to wait, and the command that must succeed.
await() {
    local deadline=$((SECONDS + $1))
    until "${@:2}"; do
        [ $SECONDS -lt $deadline ] || { echo "host: '${*:2}' still fails after $1 s: see $LOG" >&2; return 1; }
        sleep 1
    done
}

install_debian() {
    local container
    container=$(docker create --network host --volume /etc/ssl/certs/ca-certificates.crt:/mnt/ca.crt:ro \
        --env PIP_CERT=/mnt/ca.crt "$1" bash -ec '
        apt-get -q update
        apt-get -qy install linux-image-amd64 initramfs-tools systemd-sysv udev dbus apparmor openssh-server \
            iproute2 e2fsprogs procps make git python3
        make -C /srv packages
        # The tags of the images can depend on this file.
        cp /mnt/ca.crt /etc/ssl/certs/ca-certificates.crt
        make -C /srv .venv/.installed
        python3 -m compileall -q /srv/{admin,agents,cib,cli,lab,lib}
        apt-get -qy --download-only install docker.io docker-cli iptables
        printf "[Match]\nName=en*\n[Network]\nAddress=10.0.2.15/24\n" >/etc/systemd/network/guest.network
        systemctl enable systemd-networkd
        rm /usr/sbin/policy-rc.d')
    git ls-files -z | tar -c --null --files-from - | docker cp - "$container:/srv"
    docker start --attach "$container" || { docker rm "$container"; return 1; }
    docker export "$container" | tar -x --numeric-owner --exclude .dockerenv -C "$ROOT"
    docker rm "$container"
    ssh-keygen -q -t ed25519 -N '' -f "$WORK/key"
    install -D "$WORK/key.pub" "$ROOT/root/.ssh/authorized_keys"
}

# A second engine writes to the guest's data directory. Its network namespace keeps it away from our bridges.
load_image() {
    local socket=unix:///run/quorate-host/docker.sock
    mkdir -p /run/quorate-host
    unshare --net --mount dockerd --host $socket --data-root "$ROOT/var/lib/docker" --exec-root /run/quorate-host \
        --pidfile /run/quorate-host/pid --containerd-namespace quorate-host --bridge none --iptables=false &
    await 60 docker --host $socket version
    docker save "$1" | docker --host $socket load
    kill $!
    wait $!
}

prepare() {
    local images
    rm -rf "$WORK"
    mkdir -p "$ROOT" "${LOG%/*}"
    step "preparing the guest's disk (about 5 min once the images exist; the output is in $LOG)"
    images=$(.venv/bin/python -c '
from quorate.lab.docker import engine
from quorate.lab.images import layers
print(layers.ensure_base(engine.connect(), 13), layers.ensure(engine.connect()))')
    {
        install_debian "${images% *}"
        load_image "${images#* }"
        mkfs.ext4 -q -d "$ROOT" "$WORK/disk" 30G
    } >"$LOG" 2>&1
}

boot() {
    step "booting"
    qemu-system-x86_64 -accel tcg,tb-size=2048 -M q35 -smp 2 -m 8G -nodefaults -display none -no-reboot -serial stdio \
        -kernel "$ROOT"/boot/vmlinuz-* -initrd "$ROOT"/boot/initrd.img-* \
        -append 'root=/dev/vda rw console=ttyS0 panic=-1 mitigations=off no_timer_check' \
        -drive "file=$WORK/disk,format=raw,if=virtio,cache=unsafe" -device virtio-rng-pci \
        -nic "user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:$SSH_PORT-:22" </dev/null >>"$LOG" 2>&1 &
    await 600 guest true
}

main() {
    trap 'jobs -pr | xargs -r kill; wait; rm -rf "$WORK"' EXIT
    prepare
    boot
    guest 'cd /srv && timeout 3600 tests/host/guest.sh'
}

[ "${BASH_SOURCE[0]}" != "$0" ] || main
