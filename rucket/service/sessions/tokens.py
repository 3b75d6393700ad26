"""Encrypts and decrypts session tokens. This module performs no I/O.

::

    base64url( format_version u8 | key ID, 8 bytes | nonce, 12 bytes | AES-256-GCM(claims) )

The claims are MessagePack, compressed with zlib. The encryption key and the secret access key are
both derived from the session key, the token's header and the access key ID. A token is therefore
useless with another access key ID, contains no secret, and never shares a GCM key with another
token.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import zlib
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rucket.model.encoding.base64url import from_base64url
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import InvalidToken, PackedPolicyTooLarge
from rucket.model.records import UNDECODABLE, Record

if TYPE_CHECKING:
    from rucket.ports.random import Random

TOKEN_LENGTH_MAX: Final = 4096
KEY_ID_SIZE_BYTES: Final = 8
LIFETIME_S_MAX: Final = 36 * 3600
SHARE_LINK_S_MAX: Final = 7 * 24 * 3600
"""The maximum lifetime of a share link's token, which matches the limit for presigned URLs."""

ACCESS_KEY_PREFIX: Final = "ASIA"
"""The prefix that identifies temporary access key IDs, as on AWS."""

_FORMAT_VERSION: Final = b"\x01"
_NONCE_START: Final = 1 + KEY_ID_SIZE_BYTES
_HEADER_SIZE_BYTES: Final = _NONCE_START + 12
_TAG_SIZE_BYTES: Final = 16
_ACCESS_KEY_RANDOM_BYTES: Final = 10
_ID_CHECKSUM_LENGTH: Final = 2
_SECRET_SIZE_BYTES: Final = 30


class KeyOrigin(Record, frozen=True, tag=1):
    """The long-term access key with which a chain of sessions began.

    Attributes:
        user_id: The canonical ID of the key's user.
        account_root_id: The canonical ID of the root user in the same account.
        fingerprint: Identifies the key's secret, which can change in the configuration file.
    """

    access_key_id: str
    user_id: str
    account_root_id: str
    fingerprint: bytes


class WebOrigin(Record, frozen=True, tag=2):
    """The OpenID Connect token with which a chain of sessions began.

    Attributes:
        account_root_id: The canonical ID of the root user in the session's account.
        claims: The other claims that policies may test during the session.
        group_ids: The groups that the token's claims named, if no role was assumed.
        policy_ids: The managed policies that the token's claims named, if no role was assumed.
    """

    issuer: str
    subject: str
    audience: str
    account_root_id: str
    claims: tuple[tuple[str, tuple[str, ...]], ...] = ()
    group_ids: tuple[str, ...] = ()
    policy_ids: tuple[str, ...] = ()

    def claim(self, name: str) -> str:
        """Returns the first value of a claim, or an empty string."""
        return next(iter(dict(self.claims).get(name, ())), "")


class Link(Record, frozen=True):
    """One STS call in a chain of sessions.

    Attributes:
        access_key_id: The ID of the credentials that the call returned.
        seen_hlc: The timestamp of the newest applicable revocation at the time of the call
            (`rucket.service.sessions.revocation`).
        role_id: The role that was assumed. Empty if the call kept the caller's identity.
        is_narrowing: Whether the call was AssumeRole without a role.
        policy: The inline session policy, or empty.
        policy_ids: The managed session policies.
        is_sign_in: Whether the call was GetSignInToken, or AssumeRoleWithWebIdentity with a token
            for the console.
        is_share_link: Whether the session signs a share link. Only the audit log uses this.
    """

    access_key_id: str
    name: str = ""
    seen_hlc: int = 0
    role_id: str = ""
    is_narrowing: bool = False
    policy: bytes = b""
    policy_ids: tuple[str, ...] = ()
    is_sign_in: bool = False
    is_share_link: bool = False


class SessionClaims(Record, frozen=True):
    """The content of a session token.

    Attributes:
        links: The calls that led to this session. The last link is the session itself.
        tags: The session tags, as pairs of key and value.
        transitive_keys: The lowercase keys of the tags that chained sessions inherit.
    """

    origin: KeyOrigin | WebOrigin
    links: tuple[Link, ...]
    issued_ms: int
    expires_ms: int
    tags: tuple[tuple[str, str], ...] = ()
    transitive_keys: tuple[str, ...] = ()
    source_identity: str = ""


class SealedSession(NamedTuple):
    """The token and the secret access key of a session."""

    token: str
    secret_access_key: str


_DECODER: Final = msgpack_decoder(SessionClaims)


def new_access_key_id(random: Random) -> str:
    """Generates the access key ID of a session, which also identifies the session."""
    random_part = base64.b32encode(random.token_bytes(_ACCESS_KEY_RANDOM_BYTES))
    start = ACCESS_KEY_PREFIX + random_part.decode()[:-_ID_CHECKSUM_LENGTH]
    return start + _id_checksum(start)


def has_id_checksum(access_key_id: str) -> bool:
    """Returns False for nearly all mistyped IDs, and for the IDs that earlier releases issued."""
    return access_key_id.endswith(_id_checksum(access_key_id[:-_ID_CHECKSUM_LENGTH]))


def _id_checksum(start: str) -> str:
    digest = hashlib.sha256(start.encode()).digest()
    return base64.b32encode(digest).decode()[:_ID_CHECKSUM_LENGTH]


def seal_token(claims: SessionClaims, key_id: str, key: bytes, random: Random) -> SealedSession:
    """Encrypts the claims of a new session into a token.

    Raises:
        PackedPolicyTooLarge: The token would be longer than `TOKEN_LENGTH_MAX`.
    """
    nonce = random.token_bytes(_HEADER_SIZE_BYTES - _NONCE_START)
    header = _FORMAT_VERSION + bytes.fromhex(key_id) + nonce
    cipher, secret = _derive(key, header, claims.links[-1].access_key_id)
    return SealedSession(_encode(header + cipher.encrypt(nonce, pack(claims), None)), secret)


def pack(claims: SessionClaims) -> bytes:
    """Encodes and compresses claims.

    Raises:
        PackedPolicyTooLarge: The token would be longer than `TOKEN_LENGTH_MAX`.
    """
    packed = zlib.compress(msgspec.msgpack.encode(claims))
    length = -(-4 * (_HEADER_SIZE_BYTES + len(packed) + _TAG_SIZE_BYTES) // 3)
    if length > TOKEN_LENGTH_MAX:
        raise PackedPolicyTooLarge(
            "The session's policies, tags and groups are too large for a session token "
            f"({packed_percent(length)}% of the limit). Remove or shorten some of them."
        )
    return packed


def packed_percent(token_length: int) -> int:
    """Returns the length of a token as a percentage of the limit, rounded up."""
    return -(-100 * token_length // TOKEN_LENGTH_MAX)


def key_id_of(token: str) -> str:
    """Returns the ID of the session key that was used to encrypt a token.

    Raises:
        InvalidToken: The token is malformed.
    """
    return _decode(token)[1:_NONCE_START].hex()


def open_token(token: str, access_key_id: str, key: bytes) -> tuple[SessionClaims, str]:
    """Returns the claims of a token and the secret access key of its session.

    Raises:
        InvalidToken: The token was altered or belongs to another access key ID.
    """
    raw = _decode(token)
    header = raw[:_HEADER_SIZE_BYTES]
    cipher, secret = _derive(key, header, access_key_id)
    try:
        packed = cipher.decrypt(header[_NONCE_START:], raw[_HEADER_SIZE_BYTES:], None)
        return _DECODER.decode(zlib.decompress(packed)), secret
    except (InvalidTag, *UNDECODABLE) as error:
        raise InvalidToken from error


def _derive(key: bytes, header: bytes, access_key_id: str) -> tuple[AESGCM, str]:
    derived = hmac.digest(key, header + access_key_id.encode(errors="replace"), "sha512")
    secret = base64.urlsafe_b64encode(derived[-_SECRET_SIZE_BYTES:]).decode()
    return AESGCM(derived[:32]), secret


def _encode(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def _decode(token: str) -> bytes:
    if len(token) > TOKEN_LENGTH_MAX:
        raise InvalidToken
    try:
        raw = from_base64url(token)
    except ValueError as error:
        raise InvalidToken from error
    # The decoder ignores foreign characters and unused bits, so the spelling is compared too.
    if len(raw) <= _HEADER_SIZE_BYTES or raw[:1] != _FORMAT_VERSION or _encode(raw) != token:
        raise InvalidToken
    return raw
