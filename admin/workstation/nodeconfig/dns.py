"""The TSIG key of the DNS aliases, and the part of named.conf that accepts it."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.cib.topology.placement import allowed_nodes

KEY_SECRET = "dns-alias.key"
NAMED_CONF = "/etc/quorate/dns-alias.named.conf"


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the TSIG key and named.conf, if *host* runs a DNS alias. Raises Problem if an existing key is unusable."""
    dns = site.frontend.dns
    aliases = (resource for resource in site.topology.resources if resource.alias_of)
    if dns and any(allowed_nodes(alias.placement, (host,)) for alias in aliases):
        name, statement = secrets.tsig_key(KEY_SECRET, "quorate-dns-alias")
        yield ConfigFile(dns.key_file, statement, mode=0o600, key_store=dns.key_file)
        yield ConfigFile(NAMED_CONF, render_template("named.conf", dns=dns, key=name, key_secret=KEY_SECRET))
