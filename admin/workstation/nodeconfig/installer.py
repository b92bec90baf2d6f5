"""The shell script that installs one host's files. It needs neither Quorate nor Python on the host."""

from __future__ import annotations

import base64
import re
from collections.abc import Sequence
from itertools import permutations

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.lib.errors import Problem


def install_script(host: str, files: Sequence[ConfigFile]) -> bytes:
    """Return a POSIX shell script that contains *files*, including their secrets, and can be piped to ``sh``.

    Raises:
        Problem: One of the paths is inside another, or the script cannot use it.
    """
    inspected = sorted({path for file in files for path in (file.key_store or file.path, file.overrides) if path})
    for outer, inner in permutations(inspected, 2):
        # If one path were inside another, the script's copy of the outer path could contain a service account's
        # symbolic link.
        if inner.startswith(f"{outer}/"):
            raise Problem(f"cannot render {inner} for {host}: it is inside {outer}, which is replaced as a whole")
    for file in files:
        # check_haproxy() makes these paths a part of a program for sed.
        if file.path.endswith(".pem") and re.fullmatch(r"[\w./+@-]+", file.path) is None:
            raise Problem(f"cannot render {file.path} for {host}: use only letters, digits and _-./+@ in this path")
    return render_template(
        "install.sh",
        host=host,
        inspected=inspected,
        contents=[(file, base64.encodebytes(file.content).decode()) for file in files],
        key_stores={file.key_store: file for file in files if file.key_store},
        others=[file for file in files if not file.key_store],
    )
