"""The shell script that installs one host's files. It needs neither Quorate nor Python on the host."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from itertools import permutations

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.lib.errors import Problem


def install_script(host: str, files: Sequence[ConfigFile]) -> bytes:
    """Return a POSIX shell script that contains *files*, including their secrets, and can be piped to ``sh``.

    Raises:
        Problem: One of the paths is inside another.
    """
    inspected = sorted({path for file in files for path in (file.key_store or file.path, file.overrides) if path})
    for outer, inner in permutations(inspected, 2):
        # The script's copy of the outer one could contain a service account's link.
        if inner.startswith(f"{outer}/"):
            raise Problem(f"cannot render {inner} for {host}: it is inside {outer}, which is replaced as a whole")
    return render_template(
        "install.sh",
        host=host,
        inspected=inspected,
        contents=[(file, base64.encodebytes(file.content).decode()) for file in files],
        key_stores={file.key_store: file for file in files if file.key_store},
        others=[file for file in files if not file.key_store],
    )
