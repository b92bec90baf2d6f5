"""TLS for Glance's own server, which has had no option for it since Ussuri.

Debian runs that server instead of uWSGI. A filter in front of Glance's pipeline gives the listening socket TLS.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Deployed
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.lib.scripts import read_script

PASTE_FILE = "/etc/glance/quorate-tls-paste.ini"
_MODULE = "quorate_glance_tls"


def tls_files(service: Deployed, paste_options: Mapping[str, str], keys: str) -> Iterator[ConfigFile]:
    """Yield PASTE_FILE and its filter, which uses the certificate in the directory *keys*.

    The filter passes each request to the pipeline that *paste_options*, the section ``[paste_deploy]``, selects.
    """
    flavor = paste_options.get("flavor")
    directory = PurePosixPath(service.parameters["config"]).parent
    content = render_template(
        "glance-paste.ini",
        pipeline=f"glance-api-{flavor}" if flavor else "glance-api",
        original=str(directory / paste_options.get("config_file", "glance-api-paste.ini")),
        module=_MODULE,
        keys=keys,
    )
    yield ConfigFile(PASTE_FILE, content, read_by=(service.name,))
    script = read_script(__name__, "glance_tls.py").encode()
    yield ConfigFile(f"/usr/lib/python3/dist-packages/{_MODULE}.py", script, read_by=(service.name,))
