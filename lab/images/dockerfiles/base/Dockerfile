# Debian with the host's APT sources, and a policy-rc.d that keeps packages from starting their services.
ARG BASE
FROM ${BASE}
COPY files/ /
RUN chmod 0755 /usr/sbin/policy-rc.d \
 && rm -f /etc/apt/sources.list /etc/apt/sources.list.d/debian.sources \
 && mkdir -p /etc/apt/sources.list.d /usr/share/man/man1 /usr/share/man/man8 \
 && ln -sf /usr/share/zoneinfo/Etc/UTC /etc/localtime
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8
