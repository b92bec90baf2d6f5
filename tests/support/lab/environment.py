"""The name and the subnet of the lab under test (QUORATE_LAB and QUORATE_SUBNET)."""

from __future__ import annotations

import os

from quorate.lab import layout

NAME = os.environ.get("QUORATE_LAB") or layout.DEFAULT_NAME
SUBNET = os.environ.get("QUORATE_SUBNET") or None
