# A stock hypervisor with the packages that docs/guides/first-server.md names. This layer is not part of any node image.
# The units of libvirt, KVM and LVM are masked, because they would change the host's kernel or scan its devices.
ARG BASE
FROM ${BASE}
RUN apt-get -q update && apt-get -q -y install nova-compute neutron-openvswitch-agent \
 && systemctl mask libvirtd libvirtd.socket libvirtd-ro.socket libvirtd-admin.socket libvirt-guests \
      lvm2-monitor lvm2-lvmpolld.socket dm-event.socket blk-availability multipathd multipathd.socket \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
# The agent does not depend on the switch.
RUN apt-get -q update && apt-get -q -y install openvswitch-switch && apt-get clean && rm -rf /var/lib/apt/lists/*
