# The Quorate node package, as built by `make deb`. This layer changes most often, so it comes last.
ARG BASE
FROM ${BASE}
COPY quorate-agents.deb /var/cache/
RUN dpkg --install /var/cache/quorate-agents.deb
