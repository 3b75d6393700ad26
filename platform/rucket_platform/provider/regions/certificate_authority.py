"""A deployment's private certificate authority (CA) and its certificates. Source: RFC 5280."""

from __future__ import annotations

import datetime as dt
import ipaddress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

if TYPE_CHECKING:
    from collections.abc import Iterable

    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

_CA_LIFETIME = dt.timedelta(days=20 * 365)
_CERTIFICATE_LIFETIME = dt.timedelta(days=365)
_CLOCK_SKEW = dt.timedelta(hours=1)


@dataclass(frozen=True, slots=True)
class Identity:
    """A certificate and its private key in PEM format."""

    certificate: str
    key: str = field(repr=False)


def create_ca(common_name: str) -> Identity:
    """Create a self-signed CA."""
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
    return _self_signed_ca(name, ec.generate_private_key(ec.SECP256R1()))


def renew_ca(previous: Identity) -> Identity:
    """Issue a new CA certificate with the same name and key.

    Clients that trust the previous CA certificate also trust the certificates issued afterwards.
    """
    return _self_signed_ca(_read(previous.certificate).subject, _private_key(previous.key))


def _self_signed_ca(name: x509.Name, key: ec.EllipticCurvePrivateKey) -> Identity:
    builder = (
        _builder(name, key.public_key(), _CA_LIFETIME)
        .issuer_name(name)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(is_ca=True), critical=True)
    )
    return _sign(builder, key, key)


def issue(ca: Identity, names: Iterable[str]) -> Identity:
    """Issue a server certificate that is valid for `names`."""
    key, signing_key = ec.generate_private_key(ec.SECP256R1()), _private_key(ca.key)
    issuer = _read(ca.certificate)
    unique_names = list(dict.fromkeys(names))
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, unique_names[0][:64])])
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(signing_key.public_key())
    builder = (
        _builder(subject, key.public_key(), _CERTIFICATE_LIFETIME)
        .issuer_name(issuer.subject)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(is_ca=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(
            x509.SubjectAlternativeName(map(_general_name, unique_names)), critical=False
        )
        .add_extension(identifier, critical=False)
    )
    return _sign(builder, key, signing_key)


def needs_renewal(certificate: str) -> bool:
    """Return whether a certificate is over halfway through its lifetime and needs renewal."""
    found = _read(certificate)
    midpoint = (
        found.not_valid_before_utc + (found.not_valid_after_utc - found.not_valid_before_utc) / 2
    )
    return dt.datetime.now(dt.UTC) > midpoint


def certificate_problem(identity: Identity, names: Iterable[str]) -> str:
    """Explain why a user-supplied certificate is invalid for `names`.

    Returns an empty string if the certificate is valid.
    """
    try:
        certificate, key = _read(identity.certificate), _any_private_key(identity.key)
    except (ValueError, TypeError) as error:
        return (
            f"can't be read: {error}. The certificate and the key must be in PEM format, and the "
            "key must not be encrypted."
        )
    if certificate.public_key() != key.public_key():
        return "does not match the given private key"
    if certificate.not_valid_after_utc < dt.datetime.now(dt.UTC):
        return f"expired on {certificate.not_valid_after_utc:%Y-%m-%d}. Renew the certificate."
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return "has no host in its subjectAltName, so clients would reject it"
    hosts = extension.value.get_values_for_type(x509.DNSName)
    addresses = extension.value.get_values_for_type(x509.IPAddress)
    valid_names = {*hosts, *map(str, addresses)}
    for name in names:
        wildcard = "*." + name.partition(".")[2]
        if name not in valid_names and (_is_address(name) or wildcard not in valid_names):
            return (
                f"is not valid for {name}, which clients use to reach a node. It is valid for "
                f"{', '.join(sorted(valid_names)) or 'no names'}"
            )
    return ""


def _builder(
    subject: x509.Name, key: ec.EllipticCurvePublicKey, lifetime: dt.timedelta
) -> x509.CertificateBuilder:
    now = dt.datetime.now(dt.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now + lifetime)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _sign(
    builder: x509.CertificateBuilder,
    key: ec.EllipticCurvePrivateKey,
    signing_key: ec.EllipticCurvePrivateKey,
) -> Identity:
    pem = serialization.Encoding.PEM
    certificate = builder.sign(signing_key, hashes.SHA256()).public_bytes(pem)
    text = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return Identity(certificate.decode(), text.decode())


def _usage(*, is_ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not is_ca,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _read(certificate: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(certificate.encode())


def _private_key(key: str) -> ec.EllipticCurvePrivateKey:
    found = _any_private_key(key)
    assert isinstance(found, ec.EllipticCurvePrivateKey), (
        "a key that the stack generated must be an elliptic-curve key"
    )
    return found


def _any_private_key(key: str) -> PrivateKeyTypes:
    return serialization.load_pem_private_key(key.encode(), password=None)


def _general_name(name: str) -> x509.GeneralName:
    if _is_address(name):
        return x509.IPAddress(ipaddress.ip_address(name))
    return x509.DNSName(name)


def _is_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True
