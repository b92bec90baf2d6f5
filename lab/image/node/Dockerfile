# The Quorate agents, as installed by `make install`. This layer changes most often, so it comes last.
ARG BASE
FROM ${BASE}
COPY rootfs/ /
# Compile the bytecode here, because the host may have a different Python version.
RUN if [ -d /usr/lib/ocf/lib/quorate ]; then \
      python3 -m compileall -q -f --invalidation-mode unchecked-hash /usr/lib/ocf/lib/quorate; \
    fi
