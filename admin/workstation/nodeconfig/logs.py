"""The logrotate rule for the error log of an NDB SQL node. The other services' packages have their own rules."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template

NDB_RULE = "/etc/logrotate.d/60-quorate-ndb"
"""The file's name must sort before the logrotate rules of MariaDB and MySQL.

``ignoreduplicates`` applies only to rules that are read later.
"""


def files(site: Site, host: Host) -> Iterator[ConfigFile]:
    """Yield the logrotate rule, if *host* is an NDB SQL node."""
    if server := site.on(host, "ndb-sql"):
        content = render_template("ndb-logrotate.conf", log=server.parameters["log"], user=server.parameters["user"])
        yield ConfigFile(NDB_RULE, content)
