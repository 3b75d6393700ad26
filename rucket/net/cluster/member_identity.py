"""Mutual TLS authentication between cluster nodes, with no certificates to distribute.

All nodes derive the same certificate authority (CA) from `cluster.secret`. On every start, a node
generates a new key and signs its own certificate with that CA. The key and the certificate are
never written to disk.

For each peer key, a separate CA is derived from the same secret. A node signs with the CA for its
first peer key and trusts the CAs for all of them. Peer keys can therefore be rotated one node at a
time, as in Consul's keyring. A change of the secret works in the same way.

Anyone who connects sees the CA's signature and can test guessed secrets against it offline. The
secret must therefore be random, or come from `derive_secret`.

Sources: RFC 5869 (HKDF), RFC 8410 (Ed25519 in X.509).
"""

from __future__ import annotations

import datetime as dt
import hashlib
import os
import ssl
from typing import TYPE_CHECKING, Final, cast

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from rucket.observe.memory_file import create_memory_file

if TYPE_CHECKING:
    from collections.abc import Sequence

    from cryptography import x509

    from rucket.ports.clock import Clock

CLOCK_SKEW_DAYS_MAX: Final = 365
"""The amount by which certificates are backdated.

A node whose clock is behind by more than this amount rejects new certificates.
"""

CERTIFICATE_LIFETIME_DAYS: Final = 10 * 365
"""The certificate lifetime.

A node creates its certificate only at startup, so it must restart within this time, minus any clock
skew.
"""

NO_PEER_KEY: Final = "none"
"""The special peer key that selects a CA derived from the cluster secret alone."""

_KEY_SIZE_BYTES: Final = 32
_DOMAIN: Final = ".members.rucket"
_CA_NAME: Final = "rucket members"
_EPOCH: Final = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)
_NO_EXPIRY: Final = dt.datetime(9999, 12, 31, 23, 59, 59, tzinfo=dt.UTC)


def derive_key(secret: str, purpose: str) -> bytes:
    """Derives a 32-byte key shared by all nodes. Each purpose gets a different key."""
    return _derive(secret, f"rucket cluster key v1: {purpose}")


def derive_secret(user: str, password: str) -> str:
    """Derives a cluster secret from credentials, in a way that makes guessing them expensive.

    The parameters are the second recommendation of RFC 9106, section 4. They must never change,
    because the secret determines the key that encrypts the stored credentials.
    """
    salt = hashlib.sha256(f"rucket cluster secret v1: {user}".encode()).digest()
    derivation = Argon2id(
        salt=salt, length=_KEY_SIZE_BYTES, iterations=3, lanes=4, memory_cost=64 * 1024
    )
    return derivation.derive(password.encode(errors="surrogateescape")).hex()


def server_name(member: str) -> str:
    """Returns the name that a client must expect in a node's certificate (`server_hostname`)."""
    return member + _DOMAIN


def peer_name(tls: ssl.SSLObject | ssl.SSLSocket) -> str:
    """Returns the peer's node name after a handshake with a `MemberIdentity` context."""
    certificate = tls.getpeercert()
    assert certificate, "both TLS contexts require a certificate"
    ((_, name),) = cast("tuple[tuple[str, str]]", certificate["subjectAltName"])
    return name.removesuffix(_DOMAIN)


class MemberIdentity:
    """The TLS contexts of a node, which require TLS 1.3 and certificates on both sides.

    Args:
        clock: determines the certificate's validity period.
        purpose: separates trust domains. Identities with different purposes reject each other even
            if they share the secret.
        peer_keys: this node authenticates with the first key and accepts any of the keys.
        other_secrets: the secrets that this node accepts in addition to `secret`.

    Attributes:
        name: the node's name.
        server: the context for incoming connections. The caller must check that `peer_name` is a
            node of the cluster.
        client: the context for outgoing connections. Pass `server_name` as `server_hostname`.
    """

    def __init__(
        self,
        name: str,
        secret: str,
        clock: Clock,
        purpose: str = "cluster",
        *,
        peer_keys: Sequence[str] = (NO_PEER_KEY,),
        other_secrets: Sequence[str] = (),
    ) -> None:
        from cryptography.hazmat.primitives import serialization

        self.name, pem = name, serialization.Encoding.PEM
        ca_keys = [
            _ca_key(it, purpose, key) for it in (secret, *other_secrets) for key in peer_keys
        ]
        now = _EPOCH + dt.timedelta(milliseconds=clock.wall_ms())
        key = Ed25519PrivateKey.generate()
        ca_pem = b"".join(_ca_certificate(ca_key).public_bytes(pem) for ca_key in ca_keys)
        identity_pem = key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ) + _member_certificate(name, key, ca_keys[0], now).public_bytes(pem)
        self.server = _context(ssl.PROTOCOL_TLS_SERVER, ca_pem, identity_pem)
        self.server.num_tickets = 0  # no resumption, so every connection authenticates
        self.client = _context(ssl.PROTOCOL_TLS_CLIENT, ca_pem, identity_pem)


def _derive(secret: str, info: str, salt: bytes | None = None) -> bytes:
    derivation = HKDF(algorithm=SHA256(), length=_KEY_SIZE_BYTES, salt=salt, info=info.encode())
    return derivation.derive(secret.encode())


def _ca_key(secret: str, purpose: str, peer_key: str) -> Ed25519PrivateKey:
    """Derives the private key of a CA.

    The cluster secret is always one of the inputs, so a node with a different secret cannot
    connect. This matters because such a node would encrypt stored credentials under a different
    key.
    """
    salt = None if peer_key == NO_PEER_KEY else peer_key.encode()
    return Ed25519PrivateKey.from_private_bytes(
        _derive(secret, f"rucket {purpose} certificate authority v1", salt)
    )


def _ca_certificate(ca_key: Ed25519PrivateKey) -> x509.Certificate:
    """Builds the CA certificate, which is identical on every node."""
    from cryptography import x509

    public_key = ca_key.public_key()
    return (
        x509.CertificateBuilder()
        .subject_name(_common_name(_CA_NAME))
        .issuer_name(_common_name(_CA_NAME))
        .public_key(public_key)
        .serial_number(1)
        .not_valid_before(_EPOCH)
        .not_valid_after(_NO_EXPIRY)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
        .sign(ca_key, None)
    )


def _member_certificate(
    name: str, key: Ed25519PrivateKey, ca_key: Ed25519PrivateKey, now: dt.datetime
) -> x509.Certificate:
    from cryptography import x509
    from cryptography.x509.oid import ExtendedKeyUsageOID

    uses = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key())
    return (
        x509.CertificateBuilder()
        .subject_name(_common_name(name))
        .issuer_name(_common_name(_CA_NAME))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - dt.timedelta(days=CLOCK_SKEW_DAYS_MAX))
        .not_valid_after(now + dt.timedelta(days=CERTIFICATE_LIFETIME_DAYS))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .add_extension(issuer, critical=False)
        .add_extension(
            x509.SubjectAlternativeName([x509.DNSName(server_name(name))]), critical=False
        )
        .sign(ca_key, None)
    )


def _common_name(name: str) -> x509.Name:
    from cryptography import x509

    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    from cryptography import x509

    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )


def _context(protocol: int, ca_pem: bytes, identity_pem: bytes) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=ca_pem.decode())
    # The ssl module loads keys only from files, and the key must not be written to disk.
    descriptor = create_memory_file("member")
    try:
        os.write(descriptor, identity_pem)
        context.load_cert_chain(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)
    return context
