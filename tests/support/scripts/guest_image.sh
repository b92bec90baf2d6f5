#!/bin/bash
# Usage: guest_image.sh SUITE ARCHIVE PACKAGE...
# Build a Debian machine in the current directory: the files disk, kernel, initrd, and key for root's login.
# The directory overlay has files to add first. Run this as root, in new mount and PID namespaces.
# The machine has no repository, so it gets the PACKAGEs now, and the files for installing sbd later.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8

debootstrap --keyring=/usr/share/keyrings/debian-archive-keyring.gpg --variant=minbase --include=ca-certificates \
    "$1" root "$2"
rm root/etc/apt/sources.list
cp -r overlay/. root/
ssh-keygen -q -t ed25519 -N '' -f key
install -D key.pub root/root/.ssh/authorized_keys

mount -t proc proc root/proc
chroot root bash -es -- "${@:3}" <<'END'
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod 755 /usr/sbin/policy-rc.d
mkdir -p /etc/initramfs-tools/conf.d
echo MODULES=list >/etc/initramfs-tools/conf.d/small
apt="apt-get -qy -o Dpkg::Options::=--force-unsafe-io --no-install-recommends"
$apt update
$apt install initramfs-tools systemd-sysv udev dbus openssh-server "$@" </dev/null
printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic >>/etc/initramfs-tools/modules
$apt install linux-image-amd64 </dev/null
$apt clean
$apt --download-only install sbd </dev/null
systemctl disable corosync pacemaker memcached
systemctl enable systemd-networkd
systemctl mask timers.target getty.target e2scrub_reap
rm -f /usr/sbin/policy-rc.d /etc/hostname /etc/resolv.conf /var/lib/dbus/machine-id
: >/etc/machine-id
END
umount root/proc

cp root/boot/vmlinuz-* kernel
cp root/boot/initrd.img-* initrd
cp root/etc/ssh/ssh_host_ed25519_key.pub host_key.pub
mkfs.ext4 -q -d root disk.new 4G
rm -rf --one-file-system root
mv disk.new disk
