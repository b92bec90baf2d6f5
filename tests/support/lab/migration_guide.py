"""The commands of the guide "Migrate an existing cluster"."""

from __future__ import annotations

import re
from pathlib import Path

GUIDE = Path(__file__).parents[3] / "docs" / "guides" / "migrate.md"

INSTALL_FROM_CLONE, IMPORT, SWITCH, LOAD, RESTART_N1, UPDATE_PID_FILES, SWITCH_BACK = re.findall(
    r"```sh\n(.*?)```", GUIDE.read_text(), re.S
)

SERVER_PIDS = "pgrep -ox mariadbd; pgrep -of 'beam.smp.* -s rabbit boot'; pgrep -ox apache2; pgrep -ou keystone uwsgi"
"""A script that prints the main process of each service, except nova-api."""
