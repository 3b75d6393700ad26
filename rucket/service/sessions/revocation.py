"""Ends sessions before they expire.

Revocations are stored as replicated entities. For each session in its chain, a token records the
timestamp of the newest revocation that applied when that session was issued. A newer revocation
ends the session. The check does not use the token's issue time, so clock skew cannot keep a revoked
session alive, and a session issued after a revocation works immediately.

Deactivating a key or disabling a user counts as a revocation, so reactivating the key or the user
does not restore its sessions.
"""

from __future__ import annotations

import enum
import hashlib
import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidArgument, NoSuchEntity, NoSuchUser, OperatingError, S3Error
from rucket.model.hlc import physical_ms_of
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.users import find_requester
from rucket.service.sessions.tokens import ACCESS_KEY_PREFIX, KeyOrigin, has_id_checksum
from rucket.service.sessions.web_tokens import is_subject
from rucket.state.commands import PutEntities
from rucket.state.credentials.service_keys import PROPERTIES, SERVICE_KEY
from rucket.state.credentials.session_kinds import KNOWN_SUBJECT, REVOCATION
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_arn
from rucket.state.iam.user_facts import DELETION, DISABLED, INACTIVE_KEY
from rucket.state.regions.entities import find_entity
from rucket.state.rows import find_access_key

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.buckets.delegation import Revocable
    from rucket.model.entities import EntityKey, EntityWrite
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.tokens import Link, SessionClaims, WebOrigin

_SESSION_ID: Final = re.compile(f"{ACCESS_KEY_PREFIX}[A-Z2-7]{{16}}")


class Scope(enum.StrEnum):
    """The scope of a revocation. The enum values are stored on disk."""

    SESSION = "session"
    USER = "user"
    ROLE = "role"
    ISSUER = "issuer"
    SUBJECT = "subject"
    ALL = "all"
    KEY = "key"
    """A session key. Unlike a deletion of the key, a concurrent rotation cannot undo this."""


def newest_revocation(snapshot: Snapshot, link: Link, origin: KeyOrigin | WebOrigin | None) -> int:
    """Returns the timestamp of the newest revocation that applies to one session in a chain, or 0.

    Args:
        origin: The origin of the chain for the first session, and None for later sessions.
    """
    keys = [REVOCATION.key(Scope.ROLE, link.role_id)] if link.role_id else []
    created_hlc = 0
    if isinstance(origin, KeyOrigin):
        keys += [
            REVOCATION.key(Scope.USER, origin.user_id),
            INACTIVE_KEY.key(origin.user_id, origin.access_key_id),
            DISABLED.key(origin.user_id),
        ]
        access_key = find_access_key(snapshot, origin.access_key_id)
        created_hlc = 0 if access_key is None else access_key.created_hlc
        if (service_key := SERVICE_KEY.get(snapshot, origin.access_key_id)) is not None:
            keys.append(PROPERTIES["is_disabled"].key(origin.access_key_id, service_key.instance))
    elif origin is not None:
        keys.append(REVOCATION.key(Scope.ISSUER, origin.issuer))
        keys += _subject_keys(origin.issuer, _names_of(origin))
    if origin is not None:
        keys += [DISABLED.key(origin.account_root_id), DELETION.key(origin.account_root_id)]
    return max([created_hlc, *(_written_hlc(snapshot, key) for key in keys)])


def newest_subject_revocation(snapshot: Snapshot, issuer: str, names: tuple[str, ...]) -> int:
    """Returns the timestamp of the newest revocation of any of a subject's names, or 0."""
    return max((_written_hlc(snapshot, key) for key in _subject_keys(issuer, names)), default=0)


def is_revoked(snapshot: Snapshot, claims: SessionClaims) -> bool:
    """Returns whether a session, or a session that it was derived from, has been revoked."""
    return any(
        REVOCATION.get(snapshot, Scope.SESSION, link.access_key_id)
        or newest_revocation(snapshot, link, None if number else claims.origin) > link.seen_hlc
        for number, link in enumerate(claims.links)
    )


def all_revocations(key_ids: Iterable[str]) -> list[EntityWrite]:
    """Returns the writes that revoke all sessions, together with the given session keys."""
    scoped = [(Scope.ALL, ""), *((Scope.KEY, each) for each in key_ids)]
    return [REVOCATION.write(scope.value, value=True, name=name) for scope, name in scoped]


def is_key_revoked(snapshot: Snapshot, key_id: str) -> bool:
    """Returns whether a session key must no longer be used."""
    return bool(REVOCATION.get(snapshot, Scope.KEY, key_id))


def are_all_revoked_since(snapshot: Snapshot, issued_ms: int) -> bool:
    """Returns whether all sessions were revoked at or after a time.

    This check depends on clocks, so it serves only where no timestamp of a revocation is recorded.
    """
    revoked_hlc = _written_hlc(snapshot, REVOCATION.key(Scope.ALL, ""))
    return revoked_hlc > 0 and physical_ms_of(revoked_hlc) >= issued_ms


def revocations_of(snapshot: Snapshot, claims: SessionClaims) -> tuple[Revocable, ...]:
    """Returns the revocations that would end a valid session, apart from those of subjects."""
    origin, seen_hlc = claims.origin, claims.links[0].seen_hlc
    found: list[Revocable] = [
        (Scope.ALL.value, "", _written_hlc(snapshot, REVOCATION.key(Scope.ALL, ""))),
        (Scope.USER.value, origin.user_id, seen_hlc)
        if isinstance(origin, KeyOrigin)
        else (Scope.ISSUER.value, origin.issuer, seen_hlc),
    ]
    for link in claims.links:
        found.append((Scope.SESSION.value, link.access_key_id, 0))
        if link.role_id:
            found.append((Scope.ROLE.value, link.role_id, link.seen_hlc))
    return tuple(found)


def is_any_revoked(snapshot: Snapshot, revocations: Iterable[Revocable]) -> bool:
    """Returns whether any result of `revocations_of` has happened."""
    return any(
        _written_hlc(snapshot, REVOCATION.key(scope, name)) > seen_hlc
        for scope, name, seen_hlc in revocations
    )


async def record_subject(context: ServiceContext, origin: WebOrigin) -> None:
    """Records the names by which a person can be revoked, at that person's first sign-in."""
    digests = {_digest(origin.issuer, name) for name in filter(is_subject, _names_of(origin))}
    with context.index.snapshot() as snapshot:
        missing = [each for each in sorted(digests) if not KNOWN_SUBJECT.get(snapshot, each)]
    if missing:
        writes = tuple(KNOWN_SUBJECT.write(each, value=True) for each in missing)
        # A full disk must not prevent the sign-in. Revocations do not depend on the record.
        with suppress(S3Error, OperatingError):
            await context.commits.commit(PutEntities(new_commit_id(context), writes))


def user_id_of(requester: Requester) -> str:
    """Returns the canonical ID of an IAM user or of an account's root user."""
    return requester.canonical_id if requester.identity is None else requester.identity.user_id


async def revoke_session(context: ServiceContext, access_key_id: str) -> None:
    """Ends one session, and the sessions that were derived from it.

    Raises:
        InvalidArgument: The ID is not the access key ID of a session.
        NoSuchEntity: The ID has no valid checksum. The revocation is stored nevertheless.
    """
    if _SESSION_ID.fullmatch(access_key_id) is None:
        raise InvalidArgument(
            "The session's access key ID is invalid. It must have 20 characters and start with "
            f"{ACCESS_KEY_PREFIX}."
        )
    await _revoke(context, Scope.SESSION, access_key_id)
    if not has_id_checksum(access_key_id):
        raise NoSuchEntity(
            f"The access key ID {access_key_id} has an invalid checksum. Compare it with the ID in "
            "the audit log. If the ID is correct, an earlier release issued it, and the session "
            "has ended, because the revocation was stored."
        )


async def revoke_user(context: ServiceContext, name: str) -> None:
    """Ends all sessions that began with one of a user's keys, including role sessions.

    Raises:
        NoSuchUser: The user does not exist.
    """
    requester = find_requester(context, name)
    if requester is None:
        raise NoSuchUser(
            f"There is no enabled user named {name}. If you meant an IAM user, use the format "
            "ACCOUNT/NAME."
        )
    await _revoke(context, Scope.USER, user_id_of(requester))


async def revoke_role(context: ServiceContext, arn: str) -> None:
    """Ends all sessions of a role, and the sessions that were derived from them.

    Raises:
        NoSuchEntity: The role does not exist.
    """
    role = context.index.read(lambda snapshot: find_by_arn(snapshot, RecordType.ROLE, arn))
    if role is None:
        raise NoSuchEntity(f"There is no role with the ARN {arn}.")
    await _revoke(context, Scope.ROLE, role.record_id)


async def revoke_web_identity(context: ServiceContext, issuer: str, subject: str | None) -> None:
    """Ends an issuer's sessions for the given subject, or for all subjects if none is given.

    The subject matches the `sub`, `preferred_username` or `email` claim of a session's token.

    Raises:
        InvalidArgument: The issuer is not in the settings, or the subject is invalid.
        NoSuchEntity: No sign-in of the subject is known. The revocation is stored nevertheless.
    """
    if issuer not in context.settings.issuers:
        known = ", ".join(context.settings.issuers) or "none"
        raise InvalidArgument(f"{issuer} is not a configured issuer. The issuers are: {known}.")
    if subject is None:
        await _revoke(context, Scope.ISSUER, issuer)
    elif is_subject(subject):
        await _revoke(context, Scope.SUBJECT, _subject_id(issuer, subject))
        context.index.read(lambda snapshot: _check_is_known(snapshot, issuer, subject))
    else:
        raise InvalidArgument(
            "The subject is invalid. It must be the value of the `sub`, `preferred_username` or "
            "`email` claim in the issuer's tokens."
        )


async def _revoke(context: ServiceContext, scope: Scope, name: str) -> None:
    write = REVOCATION.write(scope.value, value=True, name=name)
    committed(await context.commits.commit(PutEntities(new_commit_id(context), (write,))))


def _check_is_known(snapshot: Snapshot, issuer: str, subject: str) -> None:
    if not KNOWN_SUBJECT.get(snapshot, _digest(issuer, subject)):
        raise NoSuchEntity(
            f"No sign-in from {issuer} is recorded for the subject {subject!r}. Compare the "
            "spelling with actor.session.origin in the audit log. If the spelling is correct, the "
            "subject's sessions have ended, because the revocation was stored."
        )


def _names_of(origin: WebOrigin) -> tuple[str, ...]:
    return origin.subject, origin.claim("preferred_username"), origin.claim("email")


def _digest(issuer: str, subject: str) -> str:
    return hashlib.sha256(_subject_id(issuer, subject).encode()).hexdigest()


def _subject_keys(issuer: str, names: tuple[str, ...]) -> list[EntityKey]:
    return [
        REVOCATION.key(Scope.SUBJECT, _subject_id(issuer, name))
        for name in filter(is_subject, names)
    ]


def _subject_id(issuer: str, subject: str) -> str:
    return f"{issuer} {subject}"  # A URL contains no space.


def _written_hlc(snapshot: Snapshot, key: EntityKey) -> int:
    entity = find_entity(snapshot, key)
    return 0 if entity is None else entity.hlc
