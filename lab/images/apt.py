"""Derive the images' APT sources from the host's APT configuration.

Hosts behind a mirror or proxy then need no extra settings, and the repository does not name any mirror.
"""

from __future__ import annotations

import re
import shutil
import socket
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from quorate.lab.paths import DEFAULT_RELEASE
from quorate.lib.errors import Problem, Unavailable

RELEASES = {12: "bookworm", 13: "trixie"}
"""The Debian releases that a lab can run on."""

CA_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
PUBLIC_ARCHIVE = "http://deb.debian.org/debian"
PUBLIC_SECURITY = "http://deb.debian.org/debian-security"

_INDEX_FORMAT = "$(ORIGIN)|$(REPO_URI)|$(RELEASE)|$(COMPONENT)"
_KEPT_OPTIONS = re.compile(r"Acquire::(Check-Valid-Until|Check-Date|https?::(Proxy|Verify-Peer|Verify-Host)(::.+)?)")
_OPTION_LINE = re.compile(r'(?P<name>[\w:/.\-]+) "(?P<value>.*)";')


@dataclass(frozen=True)
class Sources:
    """The APT repositories and options for an image."""

    suite: str
    archive: str
    security: str
    options: tuple[tuple[str, str], ...] = ()

    @property
    def deb822(self) -> str:
        """The ``.sources`` file of the image."""
        return (
            f"Types: deb\nURIs: {self.archive}\nSuites: {self.suite} {self.suite}-updates\n"
            f"Components: main\nSigned-By: {KEYRING}\n\n"
            f"Types: deb\nURIs: {self.security}\nSuites: {self.suite}-security\n"
            f"Components: main\nSigned-By: {KEYRING}\n"
        )

    @property
    def conf(self) -> str:
        """The ``apt.conf.d`` file of the image."""
        return "".join(f'{name} "{value}";\n' for name, value in self.options)

    @property
    def needs_ca_bundle(self) -> bool:
        """Whether a repository or proxy uses HTTPS, so that the image needs the host's CA certificates."""
        return any(text.startswith("https:") for text in (self.archive, self.security, *dict(self.options).values()))


def suite_of(release: int) -> str:
    """Return the codename of Debian *release*. Raises Problem if it is not supported."""
    try:
        return RELEASES[release]
    except KeyError:
        known = ", ".join(map(str, RELEASES))
        raise Problem(f"Debian release {release} is not supported by the lab (known: {known})") from None


def parse_index_targets(text: str) -> tuple[str, str]:
    """Return the main and security archive URLs from the output of ``apt-get indextargets``.

    Third-party repositories are ignored. The defaults are the public Debian archives.
    """
    archive = security = ""
    for line in text.splitlines():
        origin, uri, release, component = (line.split("|") + [""] * 4)[:4]
        if origin != "Debian" or component != "main" or not uri.startswith(("http:", "https:")):
            continue
        if release.endswith("-security"):
            security = security or uri.rstrip("/")
        elif not release.endswith("-backports"):
            archive = archive or uri.rstrip("/")
    return archive or PUBLIC_ARCHIVE, security or PUBLIC_SECURITY


def parse_options(text: str) -> tuple[tuple[str, str], ...]:
    """Extract the proxy, TLS and validity options from the output of ``apt-config dump``."""
    matches = (_OPTION_LINE.fullmatch(line.strip()) for line in text.splitlines())
    return tuple(
        (match["name"], match["value"])
        for match in matches
        if match and match["value"] and _KEPT_OPTIONS.fullmatch(match["name"])
    )


def machine_sources(release: int = DEFAULT_RELEASE) -> Sources:
    """Return the sources for Debian *release*, based on the host's APT configuration."""
    suite = suite_of(release)
    if shutil.which("apt-get") is None:  # the host does not use APT
        return Sources(suite, PUBLIC_ARCHIVE, PUBLIC_SECURITY)
    archive, security = parse_index_targets(_run("apt-get", "indextargets", "--format", _INDEX_FORMAT))
    return Sources(suite, archive, security, parse_options(_run("apt-config", "dump")))


def hosts_lines(sources: Sources) -> list[str]:
    """Return lines for /etc/hosts with the repositories and proxies of *sources*, as this machine resolves them."""
    urls = (sources.archive, sources.security, *dict(sources.options).values())
    lines = []
    for name in sorted({urlsplit(url).hostname or "" for url in urls} - {""}):
        # With an HTTP proxy, this host may be unable to resolve a repository's name.
        with suppress(OSError):
            lines.append(f"{socket.gethostbyname(name)} {name}")
    return lines


def _run(*argv: str) -> str:
    result = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=60)
    if result.returncode:
        raise Unavailable(f"`{argv[0]} {argv[1]}` failed on this machine: {result.stderr.strip() or result.returncode}")
    return result.stdout
