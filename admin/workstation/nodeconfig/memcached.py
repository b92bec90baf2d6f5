"""memcached's options, and those of the services that use it as their shared cache."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.lib.errors import Problem

CONFIGURATION = "/etc/memcached.conf"
LIFETIME = "30"
"""Seconds for which Keystone and keystonemiddleware use a cached token or user."""
_DEFAULT_PORT = "11211"
_KEYSTONE_MODULE = "quorate_keystone_cache"
_ENCRYPTING_PROXY = f"{_KEYSTONE_MODULE}.Encrypted"
_DEAD_RETRY = "30"
"""Seconds for which a client avoids a server that did not respond. Each retry of a lost node delays one request."""


def files(site: Site, host: Host) -> Iterator[ConfigFile]:
    """Yield the files of *host*."""
    if host.name in site.cache_hosts:
        settings = {
            "listen": ",".join(dict.fromkeys((LOOPBACK, host.address))),
            "port": _port(site),
            "user": "memcache",
            "pidfile": "/run/memcached/memcached.pid",
            "memory-limit": "1024",
            "conn-limit": "8192",
        } | site.config.options("memcached")
        content = render_template("memcached.conf", settings=settings)
        yield ConfigFile(CONFIGURATION, content, read_by=("memcached",))
    if site.cache_hosts and site.on(host, "keystone"):
        path = f"/usr/lib/python3/dist-packages/{_KEYSTONE_MODULE}.py"
        yield ConfigFile(path, render_template("keystone-cache.py"), read_by=("keystone",))


def keystone_options(site: Site, secrets: Secrets) -> dict[str, str]:
    """Return Keystone's ``[cache]`` section. All nodes share one cache, so that they see each other's invalidations."""
    return {
        "enabled": "true",
        "backend": "oslo_cache.memcache_pool",
        "memcache_servers": _servers(site),
        "memcache_socket_timeout": "0.5",
        "memcache_dead_retry": _DEAD_RETRY,
        # Keep cache entries for only a short time: while the Keystone instances disagree about which memcached servers
        # are up, an instance can miss an invalidation.
        "expiration_time": LIFETIME,
        # Encrypt the cache entries, because oslo.cache supports SASL and TLS only with clients that stall or fail while
        # a server is down.
        "proxies": _ENCRYPTING_PROXY,
        "quorate_secret_key": secrets.password("keystone-cache-key", forbidden="\\\"'$"),
    }


def with_encryption(proxies: str) -> str:
    """Return Keystone's list of *proxies* with the encrypting one first, which puts it next to the backend."""
    names = (_ENCRYPTING_PROXY, *map(str.strip, proxies.split(",")))
    return ",".join(dict.fromkeys(filter(None, names)))


def authtoken_options(site: Site, secrets: Secrets) -> dict[str, str]:
    """Return the cache options for ``[keystone_authtoken]``."""
    return {
        "memcached_servers": _servers(site),
        "memcache_pool_socket_timeout": "1",
        "memcache_pool_dead_retry": _DEAD_RETRY,
        # With ENCRYPT, the names of the cache entries are also derived from the secret key.
        "memcache_security_strategy": "ENCRYPT",
        "memcache_secret_key": secrets.password("memcache-secret-key", forbidden="\\\"'$"),
    }


def _port(site: Site) -> str:
    """Return the port of the servers and their clients. Raises Problem if the setting is not a port."""
    port = site.cache_parameters.get("port") or site.config.options("memcached").get("port", _DEFAULT_PORT)
    if not port.isdecimal() or len(port) > 5 or not 0 < int(port) < 65536:
        raise Problem("config.memcached.port: must be a port from 1 to 65535, because the services connect to it")
    return port


def _servers(site: Site) -> str:
    port = _port(site)
    addresses = (host.address for host in site.cache_hosts.values())
    return ",".join(f"inet6:[{address}]:{port}" if ":" in address else f"{address}:{port}" for address in addresses)
