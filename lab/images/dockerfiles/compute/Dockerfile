# A hypervisor for the tests of the compute agents. This layer is not part of any node image.
ARG BASE
FROM ${BASE}
RUN apt-get -q update && apt-get -q -y install openvswitch-switch ethtool dnsmasq-base qemu-system-x86 busybox-static \
# pacemaker-remote conflicts with pacemaker, and the tests run both in one container.
 && cd /tmp && apt-get -q download pacemaker-remote && dpkg -x pacemaker-remote_*.deb remote \
 && cp remote/usr/sbin/pacemaker-remoted /usr/sbin/ \
 && cp $(find remote -name pacemaker_remote.service) /etc/systemd/system/ \
# The QEMU guest runs this image's programs, so it needs an x86 host.
 && if [ "$(dpkg --print-architecture)" = amd64 ]; then \
      apt-get -q download $(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p') \
      && dpkg -x linux-image-*.deb /opt/guest \
      && { [ -e /opt/guest/lib ] || ln -s usr/lib /opt/guest/lib; } \
      && depmod -b /opt/guest $(ls /opt/guest/lib/modules); \
    fi \
 && rm -rf /tmp/*.deb /tmp/remote && apt-get clean && rm -rf /var/lib/apt/lists/*
