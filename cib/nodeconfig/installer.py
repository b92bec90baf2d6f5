"""The shell script that installs one host's files. It needs neither Quorate nor Python on the host."""

from __future__ import annotations

import base64
from collections.abc import Sequence

from quorate.cib.nodeconfig.model import ConfigFile
from quorate.cib.nodeconfig.templating import render_template


def install_script(host: str, files: Sequence[ConfigFile]) -> bytes:
    """Return a POSIX shell script that contains *files*, including their secrets, and can be piped to ``sh``."""
    return render_template(
        "install.sh",
        host=host,
        contents=[(file, base64.encodebytes(file.content).decode()) for file in files],
        key_stores={file.key_store: file for file in files if file.key_store},
        others=[file for file in files if not file.key_store],
    )
