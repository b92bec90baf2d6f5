# Profile `full`: Cinder, Heat and Ceilometer. LVM's units are masked, because they would scan the host's devices.
ARG BASE
FROM ${BASE}
RUN /usr/lib/quorate-lab/packages '' install '' cinder-api cinder-scheduler cinder-volume heat-api heat-engine \
      ceilometer-agent-central ceilometer-agent-notification \
 && rm -f /etc/systemd/system/*.wants/cinder-* /etc/systemd/system/*.wants/heat-* \
      /etc/systemd/system/*.wants/ceilometer-* \
 && systemctl mask lvm2-monitor lvm2-lvmpolld.socket dm-event.socket blk-availability tgt rtslib-fb-targetctl \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
