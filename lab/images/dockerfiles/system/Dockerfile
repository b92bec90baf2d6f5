# systemd and the tools of an ordinary server. The result is a stock Debian controller: the packages' units are enabled,
# and nothing is configured for high availability. Run `ssh-keygen -A` before starting ssh.service.
ARG BASE
FROM ${BASE}
RUN apt-get -q update && apt-get -q -y install systemd systemd-sysv dbus logrotate nftables openssh-server \
      bind9 bind9-dnsutils memcached python3-pymemcache \
 && rm -f /etc/ssh/ssh_host_* /etc/bind/rndc.key /var/lib/dbus/machine-id && : >/etc/machine-id \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
# These units would change the host's kernel, clock or devices. tmp.mount would hide files that Docker copies in.
RUN systemctl mask systemd-sysctl systemd-binfmt systemd-modules-load systemd-udevd systemd-udev-trigger \
      systemd-timesyncd systemd-pstore systemd-remount-fs systemd-random-seed systemd-firstboot modprobe@.service \
      open-iscsi iscsid iscsid.socket \
      apparmor e2scrub_reap console-getty getty.target timers.target systemd-journald-audit.socket \
      proc-sys-fs-binfmt_misc.automount proc-sys-fs-binfmt_misc.mount sys-kernel-debug.mount sys-kernel-tracing.mount \
      sys-kernel-config.mount sys-fs-fuse-connections.mount dev-hugepages.mount tmp.mount \
 && systemctl disable named named-resolvconf ssh && systemctl set-default multi-user.target
COPY files/ /
