"""Translates MinIO's identity policies to IAM policies without granting any extra access.

The two languages have the same syntax but differ in meaning. Where possible, the translation keeps
each statement as it is and appends statements for what MinIO implies. `original_of` can then show
the policy as its author wrote it.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rucket.model.errors import MalformedPolicy
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.actions import ACTIONS, BUCKET_ACTIONS, is_admin_action
from rucket.policy.bucket_policy import (
    Effect,
    effect_of,
    element_or_negation,
    parse_string_list,
    reject_duplicate_keys,
)
from rucket.policy.identity_policy import check_identity_policy
from rucket.service.minio import admin_action_translation as admin
from rucket.service.minio import s3_action_translation as s3
from rucket.service.minio.key_translation import KeyTranslation

if TYPE_CHECKING:
    from collections.abc import Iterable

type Statement = dict[str, Any]

DOCUMENT_SIZE_BYTES_MAX: Final = 20 * 1024
"""MinIO's size limit for a policy. It also bounds the time that a translation takes."""

VERSION: Final = "2012-10-17"
NOTHING: Final[Statement] = {"Effect": "Allow", "Action": ["none:Nothing"], "Resource": ["*"]}
"""A statement without an effect. It names a service that does not exist."""

_IMPLIED_SID: Final = "ImpliedByMinio"
_POLICY_ELEMENTS: Final = "Version Id Statement"
_ELEMENTS: Final = "Sid Effect Principal Action NotAction Resource NotResource Condition"
_OTHER_SERVICES: Final = ("iam:*", "sts:*")
_WHOLE_BUCKET: Final = re.compile(rf"({BUCKET_ARN_PREFIX}[^/]+)/\**")
_EXACT_OBJECT: Final = re.compile(r"[^*]+/[^*]*[^*/]")
_INNER_WILDCARD: Final = re.compile(r"\?|\*[^*]")


class Translation(NamedTuple):
    """A translated policy.

    Attributes:
        notes: Messages about the actions that have no equivalent and therefore grant nothing.
        losses: Messages about the statements that were dropped or that deny more than before,
            because a condition key or a variable has no equivalent.
    """

    document: bytes
    notes: tuple[str, ...]
    losses: tuple[str, ...]


def translate_policy(document: bytes, *, is_bucket_policy: bool = False) -> Translation:
    """Translates the policy of a MinIO user, group or service account.

    Args:
        is_bucket_policy: Whether the statements come from a bucket policy, in which ``bucket/*``
            does not match the bucket itself.

    Raises:
        MalformedPolicy: The document is invalid.
    """
    statements = _statements_of(document)
    if not statements:
        raise MalformedPolicy("The policy has no statements. Add at least one statement.")
    translation = _translate(statements, is_bucket_policy=is_bucket_policy)
    check_identity_policy(translation.document)
    return translation


def _translate(statements: list[Statement], *, is_bucket_policy: bool) -> Translation:
    translator = _Translator(is_bucket_policy=is_bucket_policy)
    for number, statement in enumerate(statements, start=1):
        translator.add(number, statement)
    translated = _encode(translator.statements())
    return Translation(translated, tuple(translator.notes), tuple(translator.losses))


def is_empty_policy(document: bytes) -> bool:
    """Returns whether a document has no statements. A MinIO service account with such a policy has
    the permissions of its user.

    Raises:
        MalformedPolicy: The document is invalid.
    """
    return not _statements_of(document)


def original_of(document: bytes) -> bytes:
    """Returns a stored policy without the statements that `translate_policy` added.

    The statements are removed only if translating the result reproduces the stored policy.
    """
    if _IMPLIED_SID.encode() in document:
        try:
            statements = [each for each in _statements_of(document) if not is_implied(each)]
            original = _encode(statements)  # The translation changes the statements in place.
            if _translate(statements, is_bucket_policy=False).document == document:
                return original
        except MalformedPolicy:
            pass
    return document.removeprefix(b"\xef\xbb\xbf")


class _Translator:
    def __init__(self, *, is_bucket_policy: bool) -> None:
        self._is_bucket_policy = is_bucket_policy
        self.notes: list[str] = []
        self.losses: list[str] = []
        self._explicit: list[Statement] = []
        self._implied: list[Statement] = []
        self._number = 0

    def statements(self) -> list[Statement]:
        """Returns the translated statements, with unique statement IDs."""
        seen: set[str] = set()
        for statement in self._explicit:
            sid = statement.get("Sid")
            if not isinstance(sid, str) or sid in seen:
                statement.pop("Sid", None)
            elif sid:
                seen.add(sid)
        present = {_identity(each) for each in self._explicit}
        implied = {_identity(each): each for each in self._implied}
        added = [each for identity, each in implied.items() if identity not in present]
        sids = (f"{_IMPLIED_SID}{n}" for n in range(1, len(added) + len(seen) + 1))
        unused = (sid for sid in sids if sid not in seen)
        statements = self._explicit + [{"Sid": next(unused), **each} for each in added]
        return statements or [NOTHING]  # IAM has no empty policy.

    def add(self, number: int, original: Statement) -> None:
        """Translates a statement."""
        if is_implied(original):
            self._explicit.append(original)
            return
        self._number = number
        original.pop("Principal", None)  # MinIO ignores it in an identity policy.
        allows = effect_of(original) is Effect.ALLOW
        actions, excludes = element_or_negation(original, "Action")
        texts = parse_string_list(actions, "Action")
        statement = self._with_known_keys(original, allows=allows)
        if statement is None:
            return
        if not excludes:
            admin_patterns = [*filter(is_admin_action, texts)]
            if admin_patterns and statement.get("Resource") == ["*"]:
                admin_patterns += [text for text in texts if text.startswith("iam:")]
            self._add_admin(statement, admin_patterns, allows=allows)
            texts = [text for text in texts if text not in admin_patterns]
            if not texts or (not _has_resource(statement) and self._are_for_kms(texts)):
                return
            statement = statement | {"Action": texts}
        if allows:
            self._add_allow(statement, texts, excludes=excludes)
        else:
            self._add_deny(statement, texts, excludes=excludes)

    def _are_for_kms(self, texts: list[str]) -> bool:
        if not all(text.startswith("kms:") for text in texts):
            return False
        self.notes.append(f"Statement {self._number}: Rucket does not support KMS actions.")
        return True

    def _with_known_keys(self, original: Statement, *, allows: bool) -> Statement | None:
        keys = KeyTranslation(original, allows=allows)
        if keys.claims:
            self.notes.append(
                f"Statement {self._number} uses the claims {', '.join(sorted(keys.claims))}, "
                "which are not available in Rucket. Use the claims of an OpenID Connect provider "
                "instead."
            )
        if keys.unknown:
            result = "grants nothing" if allows else "denies more than it does on MinIO"
            self.losses.append(
                f"Statement {self._number} uses conditions or variables that Rucket cannot "
                f"evaluate in the same way as MinIO: {', '.join(sorted(keys.unknown))}. As a "
                f"result, the statement {result}."
            )
        return None if keys.unknown and allows else keys.statement

    def _add_admin(self, statement: Statement, texts: list[str], *, allows: bool) -> None:
        """Adds a statement that applies admin actions to all resources, as MinIO does."""
        actions: list[str] = []
        for text in texts:
            translate = admin.allowed_by if allows else admin.denied_by
            equivalents = translate(text) if is_admin_action(text) else [text]
            if not equivalents:
                self.notes.append(f"Statement {self._number}: {text} has no equivalent in Rucket.")
            actions += equivalents
        if actions:
            sid = {"Sid": statement["Sid"]} if "Sid" in statement else {}
            self._explicit.append(sid | _derive_statement(statement, sorted(actions), ["*"]))

    def _add_allow(self, statement: Statement, texts: list[str], *, excludes: bool) -> None:
        resources, excludes_resources = element_or_negation(statement, "Resource")
        covers_buckets = not excludes_resources and all(
            "/" not in each or (_WHOLE_BUCKET.fullmatch(each) and not self._is_bucket_policy)
            for each in resources
        )
        if excludes_resources:
            statement["NotResource"] = _unique(resources + _buckets_of(resources, is_exact=False))
        if excludes or any(text.startswith("*") for text in texts):
            self.notes.append(
                f"Statement {self._number} grants only S3 actions. To grant admin actions, list "
                "them explicitly."
            )
        if excludes:
            excluded = s3.denied_with(s3.restricted_by(texts))
            granted = ACTIONS - excluded - (set() if covers_buckets else s3.OBJECT_ACL_ACTIONS)
            more = sorted(ACTIONS - granted - s3.matched_by(texts))
            statement["NotAction"] = _unique([*texts, *more, *_OTHER_SERVICES])
        else:
            texts = _unique("s3:*" if text in ("*", "*:*") else text for text in texts)
            granted = s3.granted_by(texts, covers_buckets=covers_buckets)
            statement = self._restricted(statement, texts, granted)
            if not statement:
                return
        self._explicit.append(statement)
        if not excludes and (implied := granted - s3.matched_by(texts)):
            self._imply(statement, implied)
        if not excludes_resources and granted & BUCKET_ACTIONS:
            self._imply_for_buckets(statement, granted, _buckets_of(resources, is_exact=True))

    def _restricted(
        self, statement: Statement, texts: list[str], granted: frozenset[str]
    ) -> Statement:
        """Narrows a statement's action patterns so that they match only the granted S3 actions."""
        if "s3:*" in texts and granted != ACTIONS:
            excluded = [*sorted(ACTIONS - granted), *_OTHER_SERVICES]
            other_elements = {name: value for name, value in statement.items() if name != "Action"}
            return other_elements | {"NotAction": excluded}
        kept: list[str] = []
        for text in texts:
            matched = s3.matched_by([text])
            kept += [text] if matched <= granted else sorted(matched & granted)
            if matched and matched.isdisjoint(granted):
                self.notes.append(
                    f"Statement {self._number}: the action {text} was removed, because it has no "
                    "effect on its own in MinIO."
                )
        return statement | {"Action": _unique(kept)} if kept else {}

    def _add_deny(self, statement: Statement, texts: list[str], *, excludes: bool) -> None:
        resources, excludes_resources = element_or_negation(statement, "Resource")
        self._explicit.append(statement)
        matched = ACTIONS - s3.matched_by(texts) if excludes else s3.matched_by(texts)
        denied = s3.denied_with(matched if excludes else s3.restricted_by(texts))
        self._imply(statement, denied - matched)
        if not excludes_resources:
            self._imply_for_buckets(statement, denied, _buckets_of(resources, is_exact=False))
            # On MinIO, bucket/name also matches the folder bucket/name/.
            folders = [f"{each}/" for each in resources if _EXACT_OBJECT.fullmatch(each)]
            self._imply(statement, ["s3:*"] if denied == ACTIONS else denied, folders)
            buckets = [each for each in resources if "/" not in each.removesuffix("/")]
            objects = [f"{each.removesuffix('/')}/*" for each in buckets if each[-1:] != "*"]
            if "s3:PutBucketPolicy" in denied:
                self._imply(statement, s3.OBJECT_ACL_WRITES, objects)
            if "s3:GetBucketPolicy" in denied:
                self._imply(statement, s3.OBJECT_ACL_READS, objects)
        is_general = "admin:*" not in texts if excludes else any(t.startswith("*") for t in texts)
        if is_general and statement.get("Resource") != ["*"]:
            self._imply(statement, admin.denied_by("admin:*"), ["*"])

    def _imply_for_buckets(
        self, statement: Statement, actions: frozenset[str], buckets: list[str]
    ) -> None:
        """Extends a ``bucket/*`` statement to the bucket itself, to match MinIO's behavior."""
        on_buckets = actions & BUCKET_ACTIONS
        missing = [each for each in buckets if each not in statement["Resource"]]
        if on_buckets and missing and not self._is_bucket_policy:
            texts = [text for text in statement.get("Action", ()) if text.startswith("s3:")]
            patterns = [text for text in texts if s3.matched_by([text]) & on_buckets]
            if on_buckets == BUCKET_ACTIONS:
                patterns = ["s3:*"]
            self._imply(statement, [*patterns, *on_buckets - s3.matched_by(patterns)], missing)

    def _imply(
        self, statement: Statement, actions: Iterable[str], resources: list[str] | None = None
    ) -> None:
        actions = sorted(actions)
        if actions and resources != []:
            self._implied.append(_derive_statement(statement, actions, resources))


def _derive_statement(
    statement: Statement, actions: list[str], resources: list[str] | None
) -> Statement:
    """Builds a statement for `actions`, copying the effect and conditions from `statement`.

    The resources are also copied, unless `resources` is given.
    """
    copied = ("Condition",) if resources else ("Resource", "NotResource", "Condition")
    return {
        "Effect": statement["Effect"],
        "Action": _unique(actions),
        **({"Resource": resources} if resources else {}),
        **{name: statement[name] for name in copied if name in statement},
    }


def _buckets_of(resources: list[str], *, is_exact: bool) -> list[str]:
    """Returns the ARNs of the buckets that patterns such as ``bucket/*`` match on MinIO.

    Args:
        is_exact: Whether to omit a pattern such as ``*-logs``, which would also match objects.
    """
    buckets = [match[1] for each in resources if (match := _WHOLE_BUCKET.fullmatch(each))]
    return _unique(each for each in buckets if not (is_exact and _INNER_WILDCARD.search(each)))


def _statements_of(document: bytes) -> list[Statement]:
    statements: list[Statement] = parse_policy(document)["Statement"]
    return statements


def parse_policy(document: bytes) -> dict[str, Any]:
    """Parses a MinIO policy. The result has the usual element names, and a list of statements.

    Raises:
        MalformedPolicy: The document is invalid.
    """
    if len(document) > DOCUMENT_SIZE_BYTES_MAX:
        raise MalformedPolicy(f"A policy must not exceed {DOCUMENT_SIZE_BYTES_MAX} bytes.")
    try:
        parsed = json.loads(document.decode("utf-8-sig"), object_pairs_hook=reject_duplicate_keys)
        policy = _elements(parsed, _POLICY_ELEMENTS)
    except (ValueError, RecursionError) as error:
        raise MalformedPolicy(f"The policy is not valid JSON: {error}") from error
    if policy.get("Version", "") not in ("", VERSION):
        raise MalformedPolicy(f"The version of the policy must be {VERSION}.")
    found = policy.get("Statement", [])
    statements = found if isinstance(found, list) else [found]
    return policy | {"Statement": [_elements(each, _ELEMENTS) for each in statements]}


def _elements(value: object, names: str) -> dict[str, Any]:
    """Returns the elements of a JSON object, omitting null and empty values.

    As in MinIO, element names are case-insensitive.
    """
    if not isinstance(value, dict):
        raise MalformedPolicy("The policy and each of its statements must be JSON objects.")
    known = {name.lower(): name for name in names.split()}
    if unknown := [name for name in value if name.lower() not in known]:
        raise MalformedPolicy(f"The policy has the unknown element {unknown[0]}.")
    if len({name.lower() for name in value}) < len(value):
        raise MalformedPolicy(
            "The policy contains a duplicate element. Element names are case-insensitive."
        )
    return {known[name.lower()]: each for name, each in value.items() if each not in (None, [])}


def _has_resource(statement: Statement) -> bool:
    return "Resource" in statement or "NotResource" in statement


def is_implied(statement: Statement) -> bool:
    """Returns whether the translation has added a statement."""
    return str(statement.get("Sid")).startswith(_IMPLIED_SID)


def _identity(statement: Statement) -> str:
    return json.dumps({**statement, "Sid": ""}, sort_keys=True)


def _unique(texts: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(texts))


def _encode(statements: list[Statement]) -> bytes:
    policy = {"Version": VERSION, "Statement": statements}
    return json.dumps(policy, separators=(",", ":")).encode()
