"""Parses and checks OpenID Connect tokens. No I/O.

PyJWT verifies signatures. The time claims are checked here, because PyJWT reads the system clock.
Source: RFC 7519 (JWT), RFC 7517 (JWK) and RFC 8725 (best practices).
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import ExpiredTokenException, InvalidIdentityToken
from rucket.model.records import UNDECODABLE
from rucket.ports.issuers import IssuerError

if TYPE_CHECKING:
    from collections.abc import Collection

SKEW_S_MAX: Final = 60
"""How far the issuer's clock may be ahead. This tolerance does not apply to a token's expiry."""

_KEYS_MAX: Final = 64
_SUBJECT_LENGTH_MAX: Final = 255
_RSA_BITS: Final = range(2048, 8193)
_ALGORITHMS: Final = {
    ("RSA", ""): ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    ("EC", "P-256"): ("ES256",),
    ("EC", "P-384"): ("ES384",),
    ("EC", "P-521"): ("ES512",),
    ("OKP", "Ed25519"): ("EdDSA",),
}
"""The algorithms by key type and curve. HMAC is excluded, because key sets are public."""

_ACCEPTED: Final = tuple(name for names in _ALGORITHMS.values() for name in names)
_PUBLIC_MEMBERS: Final = ("kty", "crv", "n", "e", "x", "y")


@dataclass(frozen=True, slots=True)
class PublicKey:
    """An issuer's signing key and its permitted algorithms."""

    key_id: object
    algorithms: tuple[str, ...]
    key: Any


def parse_key_set(document: bytes) -> list[PublicKey]:
    """Returns the usable signing keys of a JSON Web Key Set, and skips all other keys.

    Raises:
        IssuerError: The document is not a key set, or has too many keys.
    """
    try:
        entries = json_decoder(dict[str, Any]).decode(document).get("keys")
    except (*UNDECODABLE, RecursionError):
        entries = None
    if not isinstance(entries, list) or len(entries) > _KEYS_MAX:
        raise IssuerError(
            f"the response is not a valid JSON Web Key Set, or contains more than {_KEYS_MAX} keys"
        )
    return [key for key in map(_public_key, entries) if key is not None]


def _public_key(entry: object) -> PublicKey | None:
    if not isinstance(entry, dict) or entry.get("use", "sig") != "sig":
        return None
    possible = _ALGORITHMS.get((str(entry.get("kty")), str(entry.get("crv", ""))), ())
    algorithms = tuple(name for name in possible if entry.get("alg", name) == name)
    if not algorithms:
        return None
    import jwt

    public = {name: entry[name] for name in _PUBLIC_MEMBERS if name in entry}
    try:
        key = jwt.PyJWK(public, algorithms[0]).key
    except jwt.PyJWTError, ValueError, TypeError:
        return None
    if entry["kty"] == "RSA" and key.key_size not in _RSA_BITS:
        return None
    return PublicKey(entry.get("kid"), algorithms, key)


@dataclass(frozen=True, slots=True)
class UnverifiedToken:
    """A token whose claims must not be trusted until its signature has been verified."""

    text: str = field(repr=False)
    header: dict[str, Any]
    claims: dict[str, Any]

    @classmethod
    def parse(cls, text: str) -> UnverifiedToken:
        """Decodes a token.

        Raises:
            InvalidIdentityToken: The token is malformed or uses an algorithm that is not accepted.
        """
        import jwt

        try:
            parts = jwt.PyJWS().decode_complete(text, options={"verify_signature": False})
            claims = json_decoder(dict[str, Any]).decode(parts["payload"])
        except (jwt.PyJWTError, *UNDECODABLE, ValueError, RecursionError) as error:
            raise InvalidIdentityToken("The web identity token is not a signed JWT.") from error
        if parts["header"].get("alg") not in _ACCEPTED or "crit" in parts["header"]:
            raise InvalidIdentityToken(
                f"The token must be signed with one of the algorithms {', '.join(_ACCEPTED)}, "
                "and its header must not list critical extensions."
            )
        return cls(text, parts["header"], claims)

    def is_signed_by(self, key: PublicKey) -> bool:
        """Returns whether `key` verifies the signature."""
        import jwt

        algorithm = self.header["alg"]
        if self.header.get("kid", key.key_id) != key.key_id or algorithm not in key.algorithms:
            return False
        try:
            jwt.PyJWS().decode(self.text, jwt.Key.load(key.key, algorithm))
        except jwt.PyJWTError:
            return False
        return True


def check_times(claims: dict[str, Any], now_ms: int) -> None:
    """Checks that a token is valid now.

    Raises:
        ExpiredTokenException: The token has expired.
        InvalidIdentityToken: The token has no expiry, or is not valid yet.
    """
    now_s = now_ms / 1000
    if _time(claims, "exp", None) <= now_s:
        raise ExpiredTokenException("The web identity token has expired. Get a new token.")
    if max(_time(claims, "nbf", 0), _time(claims, "iat", 0)) > now_s + SKEW_S_MAX:
        raise InvalidIdentityToken(
            "The token is not valid yet. Check the clocks of the issuer and this server."
        )


def _time(claims: dict[str, Any], name: str, default: int | None) -> float:
    value = claims.get(name, default)
    if isinstance(value, bool) or not isinstance(value, int | float) or abs(value) == math.inf:
        raise InvalidIdentityToken(f"The token's {name} claim is missing or is not a number.")
    return value


def subject_of(claims: dict[str, Any]) -> str:
    """Returns the subject of a token.

    Raises:
        InvalidIdentityToken: The subject is missing or invalid.
    """
    subject = claims.get("sub")
    if not isinstance(subject, str) or not is_subject(subject):
        raise InvalidIdentityToken(
            f"The token's `sub` claim must have 1 to {_SUBJECT_LENGTH_MAX} printable characters."
        )
    return subject


def is_subject(text: str) -> bool:
    """Returns whether a string can be the subject of a token."""
    return 0 < len(text) <= _SUBJECT_LENGTH_MAX and text.isprintable()


def audiences_of(claims: dict[str, Any], accepted: Collection[str]) -> list[str]:
    """Returns the accepted audiences listed in a token.

    Raises:
        InvalidIdentityToken: The token was issued for another audience.
    """
    audience = claims.get("aud")
    found = [
        each
        for each in accepted
        if each in (audience if isinstance(audience, list) else [audience])
    ]
    if not found:
        raise InvalidIdentityToken(
            "Incorrect token audience. The `aud` claim must match an audience configured for "
            "the issuer in the server's settings."
        )
    return found


def claim_at(claims: dict[str, Any], claim: str) -> object:
    """Returns the value of a claim, or None if the token lacks the claim.

    If `claim` is not a top-level claim in the token, it is treated as a dotted path, such as
    ``realm_access.roles``.
    """
    value: Any = claims.get(claim)
    if value is None:
        value = claims
        for part in claim.split("."):
            value = value.get(part) if isinstance(value, dict) else None
    return value if claim else None


def names_in(claims: dict[str, Any], claim: str) -> list[str]:
    """Returns the names in a claim, which is a list or a comma-separated string."""
    value = claim_at(claims, claim)
    if isinstance(value, str):
        value = [name.strip() for name in value.split(",")]
    if not isinstance(value, list):
        return []
    return list(dict.fromkeys(name for name in value if isinstance(name, str) and name))
