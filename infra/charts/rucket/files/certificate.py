"""Issues the certificate of the pods, as `templates/certificate.yaml` does with Helm."""

from __future__ import annotations

import datetime as dt
import ipaddress
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

LIFETIME = dt.timedelta(days=3650)
CA_LIFETIME = 2 * LIFETIME
CLOCK_SKEW = dt.timedelta(hours=1)


def issue(title: str, names: Sequence[str], kept: Mapping[str, bytes]) -> dict[str, bytes]:
    """Returns the files of a TLS Secret. A CA in `kept` is reused, so clients keep working."""
    files = dict(kept) if "ca.key" in kept else _create_ca(f"Rucket CA of {title}")
    ca = x509.load_pem_x509_certificate(files["ca.crt"])
    ca_key = serialization.load_pem_private_key(files["ca.key"], None)
    assert isinstance(ca_key, rsa.RSAPrivateKey), "the chart generates only RSA keys"
    ca_id = ca.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    key = _new_key()
    builder = (
        _builder(title, key, LIFETIME)
        .issuer_name(ca.subject)
        .add_extension(x509.SubjectAlternativeName(map(_general_name, names)), critical=False)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(ca_id), critical=False
        )
    )
    return files | _files("tls", builder.sign(ca_key, hashes.SHA256()), key)


def _create_ca(title: str) -> dict[str, bytes]:
    key = _new_key()
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=True,
        crl_sign=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    builder = (
        _builder(title, key, CA_LIFETIME)
        .issuer_name(_name(title))
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
    )
    return _files("ca", builder.sign(key, hashes.SHA256()), key)


def _builder(title: str, key: rsa.RSAPrivateKey, lifetime: dt.timedelta) -> x509.CertificateBuilder:
    now = dt.datetime.now(dt.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(_name(title))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(now + lifetime)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _new_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def _name(title: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, title)])


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _files(stem: str, certificate: x509.Certificate, key: rsa.RSAPrivateKey) -> dict[str, bytes]:
    pem = serialization.Encoding.PEM
    key_format = serialization.PrivateFormat.TraditionalOpenSSL
    return {
        f"{stem}.crt": certificate.public_bytes(pem),
        f"{stem}.key": key.private_bytes(pem, key_format, serialization.NoEncryption()),
    }
