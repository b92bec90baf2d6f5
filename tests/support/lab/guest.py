"""A QEMU guest with an emulated IOMMU and SR-IOV device. It runs Debian's kernel on the files of its sandbox."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.lab.sandbox import Outcome, Sandbox

PHYSICAL_FUNCTION = "0000:01:00.0"
TOTAL_VFS = 4
# QEMU emulates an SR-IOV network card only from version 8.1.
NVME = (
    "-device nvme-subsys,id=s -device "
    f"nvme,bus=rp,serial=1,subsys=s,sriov_max_vfs={TOTAL_VFS},sriov_vq_flexible=8,sriov_vi_flexible=4"
)
IOMMU = "-device intel-iommu,intremap=on,caching-mode=on"

# Each line from the serial port is a command, and each reply is one line too.
_INIT = r"""#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mount -t 9p -o trans=virtio,ro,cache=loose,msize=512000 root /root
exec /busybox chroot /root /bin/bash -c '
export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev
mount -t tmpfs run /run; mount -t tmpfs tmp /tmp; ln -s /proc/self/fd/0 /dev/stdin
mkdir /run/bin; printf "#!/bin/sh\nexec /usr/sbin/modprobe -d /opt/guest \"\$@\"" > /run/bin/modprobe
chmod +x /run/bin/modprobe; PATH=/run/bin:$PATH
exec 3<>/dev/ttyS1; stty raw -echo <&3; echo ready >&3
while read -r line <&3; do
    bash -c "$(echo $line | base64 -d)" </dev/null >/tmp/output 2>&1 3>&-
    echo "$? $(base64 -w0 /tmp/output)" >&3
done'
"""
_PREPARE = """
rm -rf /run/guest; mkdir -p /run/guest/{modules,root}; cd /run/guest; cp /bin/busybox .
modprobe -d /opt/guest -S $(ls /opt/guest/lib/modules) -a --show-depends virtio_pci 9pnet_virtio 9p |
    awk '$1 == "insmod" && !seen[$2]++ { printf "cp %s modules/%02d.ko\\n", $2, NR }' | sh
"""


class Guest(Sandbox):
    """Runs commands and agents as root in the guest of *host*."""

    def __init__(self, host: Sandbox) -> None:
        super().__init__(host.container)
        self._host = host

    def run(self, *argv: str, user: str = "root") -> Outcome:
        request = base64.b64encode(shlex.join(argv).encode()).decode()
        rc, _, output = self._host.sh(f"echo {request} > /run/guest/port.in; {_RECEIVE}").partition(" ")
        return Outcome(int(rc), base64.b64decode(output).decode(errors="replace"))


_RECEIVE = "timeout 600 head -n 1 /run/guest/port.out | grep . || { cat /run/guest/console; exit 1; }"


@contextmanager
def boot(host: Sandbox, devices: str = f"{IOMMU} {NVME}", options: str = "intel_iommu=on") -> Iterator[Guest]:
    """Boot a guest with QEMU's *devices* and the kernel's *options*, under software emulation and with no network."""
    pid = host.sh(f"""{_PREPARE}
        echo {shlex.quote(_INIT)} > init; chmod +x init
        find . | ./busybox cpio -o -H newc > ../initrd 2>/dev/null; mkfifo port.in port.out
        setsid qemu-system-x86_64 -accel tcg -M q35 -m 512 -nodefaults -display none -no-reboot \\
            -serial file:console -serial pipe:port -kernel /opt/guest/boot/vmlinuz-* -initrd ../initrd \\
            -append 'console=ttyS0 panic=-1 quiet mitigations=off no_timer_check {options}' \\
            -virtfs local,path=/,mount_tag=root,security_model=none,readonly=on,multidevs=remap \\
            -device pcie-root-port,id=rp,chassis=1 {devices} >>console 2>&1 &
        echo $!""")
    try:
        assert host.sh(_RECEIVE) == "ready"
        yield Guest(host)
    finally:
        host.run("kill", "-KILL", pid)
