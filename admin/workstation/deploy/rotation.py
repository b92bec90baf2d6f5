"""Replace a kind of secret among the files of a site. There is no I/O here: ``rotate.py`` distributes the result."""

from __future__ import annotations

import base64
import secrets
from collections.abc import Iterable, Mapping

from cryptography import x509

from quorate.admin.workstation.deploy.keys import FERNET_KEYS
from quorate.admin.workstation.nodeconfig import openstack
from quorate.admin.workstation.nodeconfig.secrets import GENERATION, Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lib.errors import Problem

PASSWORDS = "passwords"
CERTIFICATES = "certificates"
KINDS = (FERNET_KEYS, PASSWORDS, CERTIFICATES)
_TOKEN_DEFAULTS = {"expiration": "3600", "allow_expired_window": "172800"}
"""Keystone's defaults, in seconds. Services accept an expired token for the second of these."""


def token_lifetime(site: Site, installed: Iterable[Mapping[str, str]] = ()) -> int:
    """Return the most seconds for which a token is accepted, by the topology or by the *installed* options."""
    sources = [_TOKEN_DEFAULTS, site.config.options("openstack", "keystone", "token"), *installed]
    return sum(
        max(int(options[name]) for options in sources if options.get(name, "").isdecimal()) for name in _TOKEN_DEFAULTS
    )


def rotate_fernet_keys(files: dict[str, bytes], ages: Mapping[str, float], lifetime: float) -> str:
    """Make the staged key the primary, and stage a new one, in *files*. Return a description.

    Every node has the staged key already, so all accept each other's tokens throughout. Unlike ``keystone-manage
    fernet_rotate``, this removes an old key only when its last token has expired, however often it is run. *ages* has
    the seconds since each file was written, and *lifetime* is the :func:`token_lifetime`.
    See https://docs.openstack.org/keystone/latest/admin/fernet-token-faq.html.
    """
    keys = Secrets(files).names_in(FERNET_KEYS)
    if "0" not in keys:
        raise Problem("there is no staged Fernet key to promote: the topology must have keystone")
    indexes = sorted(map(int, keys))[1:]
    # A key stopped issuing tokens when the next one was written.
    for position, index in enumerate(indexes[:-1]):
        if ages.get(f"{FERNET_KEYS}/{indexes[position + 1]}", 0) > lifetime:
            del files[f"{FERNET_KEYS}/{index}"]
    primary = max(indexes, default=0) + 1
    files[f"{FERNET_KEYS}/{primary}"] = files[f"{FERNET_KEYS}/0"]
    files[f"{FERNET_KEYS}/0"] = base64.urlsafe_b64encode(secrets.token_bytes(32))
    return f"Make the staged Fernet key the primary key {primary}, and stage a new one. All tokens stay valid."


def rotate_passwords(files: dict[str, bytes]) -> str:
    """Remove the services' passwords from *files*, so that the next accounts get new ones. Return a description."""
    generation = Secrets(files).generation + 1
    files[GENERATION] = b"%d\n" % generation
    trustees = {f"{project}-service-password" for project in openstack.TRUSTEES}.intersection(files)
    for name in files.keys() - {"readiness-db-password", *trustees}:
        if name.endswith(("-db-password", "-service-password")) or name == "amqp-password":
            del files[name]
    exception = "".join(f" {name} stays, because trusts refer to that user." for name in sorted(trustees))
    return f"Create the services' accounts with the suffix _{generation}, with new passwords.{exception}"


def rotate_certificates(files: dict[str, bytes]) -> str:
    """Remove the nodes' certificates and keys from *files*, if their CA can issue new ones. Return a description."""
    authorities = sorted(name.removesuffix("/ca-key.pem") for name in files if name.endswith("-tls/ca-key.pem"))
    if not authorities:
        raise Problem("the site has no key of a CA: replace your certificates in its secrets, and run `quorate deploy`")
    for name in list(files):
        if name.partition("/")[0] in authorities and name.endswith((".crt", ".key")):
            del files[name]
    return f"Issue new keys and certificates from the CAs {', '.join(authorities)}."


def renamed_certificates(old: Mapping[str, bytes], new: Mapping[str, bytes]) -> list[str]:
    """Return the certificates among the secrets *new* that have lost a name or an address, which clients may use."""
    return sorted(
        name for name in old.keys() & new.keys() if name.endswith(".crt") and _names(old[name]) - _names(new[name])
    )


def _names(certificate: bytes) -> set[x509.GeneralName]:
    try:
        extensions = x509.load_pem_x509_certificate(certificate).extensions
        return set(extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except (ValueError, x509.ExtensionNotFound):
        return set()
