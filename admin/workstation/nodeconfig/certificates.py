"""The cluster's certificate authorities, and the certificates that they issue to its nodes.

Galera accepts every peer with a certificate from its CA, whatever the name. Each purpose therefore has a CA of its own,
so that the key of an API server is no credential for the database.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from quorate.admin.workstation.nodeconfig.secrets import Secrets

CA_LIFETIME = timedelta(days=50 * 365)
NODE_LIFETIME = CA_LIFETIME
"""A node's certificate lasts as long as the CA, because nothing renews certificates automatically.

For why a shorter lifetime would not help, see "Replace a CA" in docs/guides/tls.md.
"""
_OUR_CA = "Quorate"
_CLOCK_SKEW = timedelta(days=1)
_COMMON_NAME_LENGTH = 64
_CA = "ca.pem"
_CA_KEY = "ca-key.pem"

_Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


class Identity(NamedTuple):
    """A *certificate* followed by any intermediate CAs, and its unencrypted *key*. Both are PEM."""

    certificate: bytes
    key: bytes

    def is_valid_for(self, names: Sequence[str]) -> bool:
        """Return whether the certificate is valid for all *names*, which are host names or IP addresses."""
        certificate = x509.load_pem_x509_certificates(self.certificate)[0]
        return all(_covers(certificate, name) for name in names)


class Authority:
    """The CA in the *directory* of *secrets*, which is generated if that directory is empty.

    The directory holds ``ca.pem``, ``ca-key.pem``, and ``NAME.crt`` and ``NAME.key`` for each holder. An operator who
    supplies all certificates can omit ``ca-key.pem``. With *mutual*, the certificates also identify clients.

    Attributes:
        trusted: The content of ``ca.pem``, which may have several certificates.

    Raises:
        Problem: From every method, if a file is missing or unusable. The message names the file.
    """

    def __init__(self, secrets: Secrets, directory: str, *, mutual: bool) -> None:
        self._secrets = secrets
        self._directory = directory
        self._usages = [ExtendedKeyUsageOID.SERVER_AUTH, *([ExtendedKeyUsageOID.CLIENT_AUTH] if mutual else [])]
        if not secrets.names_in(directory):
            key = self._key(_CA_KEY)
            secrets.file(f"{directory}/{_CA}", lambda: _self_signed(f"{_OUR_CA} {directory} CA", key))
        self._trusted = self._certificates(_CA)
        self.trusted = _encode(self._trusted)

    def identity(
        self, holder: str, names: Sequence[str], common_name: str = "", optional: Sequence[str] = ()
    ) -> Identity:
        """Return the certificate of *holder*, issuing it if there is none.

        It must be valid now, and for all *names*, which are host names or IP addresses. The common name of a new one
        is *common_name*, or else *holder*. A new one is also valid for the *optional* names. If the CA's key is there,
        a certificate that lacks a name or would need a renewal is issued again. It keeps its key and its other names,
        which clients may use.
        """
        file = f"{holder}.crt"
        key_file = f"{holder}.key"
        if self._has(file) and not self._has(key_file):
            raise self._problem(key_file, f"is missing; supply the key of {file}")
        key = self._key(key_file)
        self._secrets.file(
            f"{self._directory}/{file}", lambda: self._issue(file, common_name or holder, [*names, *optional], key)
        )
        chain = self._certificates(file)
        if chain[0].public_key() != key.public_key():
            fault = f"does not belong to {key_file}"
        else:
            fault = self._chain_fault(chain) or self._usage_fault(chain[0])
        absent = [name for name in dict.fromkeys(names) if not _covers(chain[0], name)]
        if not fault and self._has(_CA_KEY) and (absent or self._expires_early(chain[0])):
            all_names = [*_names_of(chain[0]), *names, *optional]
            self._secrets.replace(f"{self._directory}/{file}", self._issue(file, common_name or holder, all_names, key))
            chain = self._certificates(file)
        elif not fault and absent:
            fault = f"lacks the subject alternative names {', '.join(absent)}"
        if fault:
            remedy = "delete it to have a new one issued" if self._has(_CA_KEY) else "replace it"
            raise self._problem(file, f"{fault}; {remedy}")
        return Identity(_encode(chain), _encode_key(key))

    def _expires_early(self, certificate: x509.Certificate) -> bool:
        """Return whether Quorate's generated CA could reissue *certificate* with a later expiry date.

        The result is always false for an operator's CA, which has its own rules.
        """
        if not certificate.issuer.rfc4514_string().startswith(f"CN={_OUR_CA} ") or len(self._trusted) > 1:
            return False
        longest = min(certificate.not_valid_before_utc + NODE_LIFETIME, self._trusted[0].not_valid_after_utc)
        return certificate.not_valid_after_utc < longest

    def _issue(self, file: str, common_name: str, names: Sequence[str], key: _Key) -> bytes:
        if not self._has(_CA_KEY):
            raise self._problem(file, f"is missing; supply it with its key, or supply {_CA_KEY} to have it issued")
        signer = self._key(_CA_KEY)
        issuer = next((authority for authority in self._trusted if authority.public_key() == signer.public_key()), None)
        if issuer is None:
            raise self._problem(_CA_KEY, f"belongs to no certificate in {_CA}")
        now = datetime.now(UTC)
        if issuer.not_valid_after_utc <= now:
            raise self._problem(_CA, f"expired on {issuer.not_valid_after_utc:%Y-%m-%d}; replace the CA")
        builder = _builder(common_name, key, min(now + NODE_LIFETIME, issuer.not_valid_after_utc), is_ca=False)
        builder = builder.issuer_name(issuer.subject).add_extension(x509.ExtendedKeyUsage(self._usages), critical=False)
        for extension in issuer.extensions:
            if isinstance(extension.value, x509.SubjectKeyIdentifier):
                identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(extension.value)
                builder = builder.add_extension(identifier, critical=False)
        if names:
            alternatives = x509.SubjectAlternativeName(map(_general_name, dict.fromkeys(names)))
            builder = builder.add_extension(alternatives, critical=False)
        return _encode([builder.sign(signer, hashes.SHA256())])

    def _chain_fault(self, chain: list[x509.Certificate]) -> str:
        """Return why *chain* does not lead to a valid root CA in ``ca.pem``, or "" if it does.

        The chain must reach a root, because OpenSSL does not stop at a trusted intermediate CA.
        """
        now = datetime.now(UTC)
        current = chain[0]
        candidates = [*self._trusted, *chain[1:]]
        for _ in range(len(candidates) + 1):
            subject = "" if current is chain[0] else "has a CA that "
            if now > current.not_valid_after_utc:
                return f"{subject}expired on {current.not_valid_after_utc:%Y-%m-%d}"
            if now < current.not_valid_before_utc:
                return f"{subject}is not valid before {current.not_valid_before_utc:%Y-%m-%d %H:%M} UTC"
            if current in self._trusted and _has_signed(current, current):
                return ""
            issuers = [candidate for candidate in candidates if _has_signed(candidate, current)]
            if not issuers:
                break
            current = max(issuers, key=lambda candidate: candidate.not_valid_after_utc)
        return f"does not lead to a root certificate in {_CA}"

    def _usage_fault(self, certificate: x509.Certificate) -> str:
        for extension in certificate.extensions:
            if isinstance(extension.value, x509.ExtendedKeyUsage) and set(self._usages) - set(extension.value):
                return f"needs the extended key usage {' and '.join(('serverAuth', 'clientAuth')[: len(self._usages)])}"
        return ""

    def _has(self, file: str) -> bool:
        return file in self._secrets.names_in(self._directory)

    def _certificates(self, file: str) -> list[x509.Certificate]:
        if not self._has(file):
            raise self._problem(file, "is missing; supply the CA that issued the other files in that directory")
        try:
            certificates = x509.load_pem_x509_certificates(self._secrets.file(f"{self._directory}/{file}", bytes))
            # The library parses extensions and keys only on first use. Use them now, to detect a damaged certificate.
            for certificate in certificates:
                _ = certificate.extensions, certificate.public_key()
        except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension, x509.InvalidVersion):
            raise self._problem(file, "is not a certificate in PEM format") from None
        return certificates

    def _key(self, file: str) -> _Key:
        pem = self._secrets.file(f"{self._directory}/{file}", _new_key)
        try:
            key = serialization.load_pem_private_key(pem, password=None)
        except (ValueError, TypeError, UnsupportedAlgorithm):
            key = None
        if not isinstance(key, _Key):
            raise self._problem(file, "is not an unencrypted RSA or ECDSA key in PEM format")
        return key

    def _problem(self, file: str, reason: str) -> Exception:
        return self._secrets.problem(f"{self._directory}/{file}", reason)


def _new_key() -> bytes:
    return _encode_key(ec.generate_private_key(ec.SECP256R1()))


def _encode_key(key: _Key) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _encode(certificates: Sequence[x509.Certificate]) -> bytes:
    """Return *certificates* as PEM. A supplied file is not copied, because it may also contain a private key."""
    return b"".join(certificate.public_bytes(serialization.Encoding.PEM) for certificate in certificates)


def _self_signed(title: str, key: _Key) -> bytes:
    # Add the key's id to the name. While a CA is being replaced, the old and the new CA need different names.
    name = f"{title} {x509.SubjectKeyIdentifier.from_public_key(key.public_key()).digest[:4].hex()}"
    builder = _builder(name, key, datetime.now(UTC) + CA_LIFETIME, is_ca=True).issuer_name(_subject(name))
    return _encode([builder.sign(key, hashes.SHA256())])


def _subject(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name[:_COMMON_NAME_LENGTH])])


def _builder(common_name: str, key: _Key, expiry: datetime, *, is_ca: bool) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=not is_ca,
        content_commitment=False,
        key_encipherment=not is_ca and isinstance(key, rsa.RSAPrivateKey),
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(_subject(common_name))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - _CLOCK_SKEW)
        .not_valid_after(expiry)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name.lower())


def _names_of(certificate: x509.Certificate) -> list[str]:
    """Return the host names and IP addresses for which *certificate* is valid."""
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            return [str(name.value) for name in extension.value if isinstance(name, x509.DNSName | x509.IPAddress)]
    return []


def _covers(certificate: x509.Certificate, name: str) -> bool:
    present: list[x509.GeneralName] = []
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            present = [x509.DNSName(e.value.lower()) if isinstance(e, x509.DNSName) else e for e in extension.value]
    wanted = _general_name(name)
    wildcard = x509.DNSName(f"*.{name.lower().partition('.')[2]}")
    return wanted in present or (isinstance(wanted, x509.DNSName) and wildcard in present)
