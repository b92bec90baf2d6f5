"""Resource limits for services that are started without systemd, and would otherwise inherit Pacemaker's."""

from __future__ import annotations

import resource
from contextlib import suppress

# The highest LimitNOFILE in Debian's units for the services that the agents run. No higher value is used, because
# Erlang allocates memory in proportion to the limit.
OPEN_FILES = 65536


def raise_limits() -> None:
    """Raise the limits of this process and its future children as far as permitted. No limit is lowered.

    Open files go up to OPEN_FILES. Processes and locked memory go up to their hard limits.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    # The second attempt needs CAP_SYS_RESOURCE if it raises the hard limit.
    for wanted in (min(OPEN_FILES, hard), OPEN_FILES):
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, wanted), max(hard, wanted)))
    for limit in (resource.RLIMIT_NPROC, resource.RLIMIT_MEMLOCK):
        hard = resource.getrlimit(limit)[1]
        resource.setrlimit(limit, (hard, hard))
