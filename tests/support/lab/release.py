"""The Debian release that the lab's tests run on (QUORATE_RELEASE), and what is different there."""

from __future__ import annotations

import os

import pytest

from quorate.lab import paths
from quorate.lab.images import apt

RELEASE = int(os.environ.get("QUORATE_RELEASE") or apt.DEFAULT_RELEASE)
TOPOLOGY = paths.default_topology(RELEASE)
HAS_MIRRORS = TOPOLOGY == paths.DEFAULT_TOPOLOGY
"""Whether classic queues are mirrored: RabbitMQ 4 does not know how."""
COPIED = "classic" if HAS_MIRRORS else "quorum"
"""The type of queue that every broker has a copy of."""
needs_mirrors = pytest.mark.skipif(not HAS_MIRRORS, reason="this release's RabbitMQ has no mirrored queues")
