"""Finds the properties of a version that its copy in Rucket cannot keep.

A loss of data, of protection or of readability stops the version, unless the operator accepts it.
Every other loss is a warning.
"""

from __future__ import annotations

import re
from contextlib import closing
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.importer.objects.connection import RejectedError, TransientError
from rucket.importer.objects.source import UncopyableError
from rucket.model.objects.imports import OPAQUE_ETAG_SUFFIX

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.importer.objects.listing import Listed
    from rucket.importer.objects.report import Options
    from rucket.importer.objects.source import SourceBucket
    from rucket.importer.objects.target import TargetBucket
    from rucket.model.objects.imports import StoredVersion, UpdateVersion

ACCEPT_LOSSES: Final = "--accept-losses"
_ACL_SAMPLE_INTERVAL: Final = 100
_UNANSWERED_MAX: Final = 20
_HEADER_NAMES_MAX: Final = 20
_PLAIN_MD5: Final = re.compile(r"[0-9a-fA-F]{32}")
_LOCK_HEADER: Final = re.compile(r"x-(?!\w+-meta-).*(object-lock|retention|retain|-hold)")
_LOCK_HEADERS: Final = frozenset(
    f"x-amz-object-lock-{name}" for name in ("mode", "retain-until-date", "legal-hold")
)
_EVENT_HOLD_DURATION: Final = "x-amz-object-lock-event-hold-duration"
_HANDLED_HEADERS: Final = tuple(
    f"x-amz-{prefix}"
    for prefix in """
    apigw-id bucket-region cf- checksum- delete-marker expiration id-2 meta- missing-meta
    mp-parts-count object-lock- replication-status request- restore server-side-encryption
    storage-class tagging-count version-id website-redirect-location
    """.split()
)
"""The prefixes of headers that are copied, checked elsewhere, or no property of the version."""

_ANNOTATION: Final = re.compile(rb"<(?:\w+:)?AnnotationName>")
_OWNER: Final = re.compile(rb"<Owner>(?:(?!</Owner>).)*?<ID>([^<]+)", re.DOTALL)
_GRANTEE: Final = re.compile(rb"<Grantee\b.*?</Grantee>", re.DOTALL)
_GRANTEE_NAME: Final = re.compile(rb"<(ID|URI|EmailAddress)>([^<]+)")


class _OptionalRequest:
    """Reads a subresource that Rucket does not copy, until the source proves to lack it."""

    def __init__(self, source: SourceBucket, name: str, root: bytes, unchecked: str) -> None:
        self._source = source
        self._name = name
        self._root = root
        self._unchecked = unchecked
        self._has_worked = self._is_unsupported = False
        self._unanswered_count = 0

    async def read(self, version: Listed, losses: list[str]) -> bytes:
        """Returns the document, or empty bytes. Adds a warning if the result is unknown."""
        if self._is_unsupported:
            return b""
        if self._unanswered_count >= _UNANSWERED_MAX and not self._has_worked:
            losses.append(self._unchecked)
            return b""
        connection = self._source.connection

        async def attempt() -> bytes:
            location = self._source.locate(version, **{self._name: ""})
            with closing(await connection.open("GET", *location)) as response:
                # A store that ignores the query returns the object itself.
                is_object = "etag" in response.headers
                return b"" if is_object else (await connection.collect(response)).body

        try:
            body = await connection.retry(attempt, is_brief=True)
        except (RejectedError, TransientError) as error:
            if isinstance(error, TransientError) and self._has_worked:
                raise
            if error.status == HTTPStatus.NOT_FOUND:
                return b""
            is_denied = error.status == HTTPStatus.FORBIDDEN and error.code == "AccessDenied"
            if is_denied or self._has_worked or isinstance(error, TransientError):
                self._unanswered_count += 1
                losses.append(self._unchecked)
                return b""
            body = b""
        self._has_worked |= self._root in body
        self._is_unsupported = not self._has_worked
        return body


class LossChecks:
    """Checks the versions of one bucket. Each method adds its warnings to `losses`."""

    def __init__(self, source: SourceBucket, target: TargetBucket, options: Options) -> None:
        self._source = source
        self._target = target
        self._options = options
        self._annotations = _OptionalRequest(
            source,
            "annotation",
            b"Annotation",
            "Annotations are not copied, and the source did not reveal whether there are any. "
            "Allow s3:ListObjectAnnotations",
        )
        self._acls = _OptionalRequest(
            source,
            "acl",
            b"AccessControlPolicy",
            "Object ACLs are not copied, and the source did not reveal whether there are any. "
            "Allow s3:GetObjectAcl and s3:GetObjectVersionAcl",
        )
        self._read_count = 0
        self._header_names: set[str] = set()
        self._uses_kms: bool | None = None
        self._encrypts: bool | None = None

    async def read_attributes(
        self,
        version: Listed,
        headers: Mapping[str, str] | None,
        stored: StoredVersion | None,
        losses: list[str],
    ) -> UpdateVersion:
        """Like `SourceBucket.read_attributes`, but also checks what Rucket would drop."""
        unknown: set[str] = set()
        found = await self._source.read_attributes(version, headers, stored, unknown)
        if headers is not None and not self._options.skips_locks and not unknown:
            unknown = self._unknown_lock_headers(headers)
        if "EventHold" in unknown:
            unknown -= {"EventHold", "EventHoldDuration"}
            self._require_consent(
                "the version has an event hold, which Rucket lacks",
                "Event holds became legal holds, which add no retention when they are released",
                losses,
            )
        if unknown:
            names = ", ".join(sorted(unknown))[:200]
            self._require_consent(
                f"the version's lock has fields that Rucket cannot keep ({names})",
                f"Locks lost the fields {names}, and may end earlier than in the source",
                losses,
            )
        if not self._options.skips_annotations and _ANNOTATION.search(
            await self._annotations.read(version, losses)
        ):
            self._require_consent(
                "the version has annotations, which Rucket cannot store",
                "Annotations were left out",
                losses,
            )
        if headers is not None:
            self._check_headers(headers, losses)
            await self._check_acl(version, losses)
        return found

    async def etag_to_store(self, etag: str, headers: Mapping[str, str], losses: list[str]) -> str:
        """Returns an ETag that clients do not mistake for the digest of the data.

        Clients compare a download with an ETag that looks like an MD5 digest, unless the response
        reports SSE-KMS. An ETag with a suffix looks like a multipart ETag, which they never check.
        """
        if "kms" not in headers.get("x-amz-server-side-encryption", ""):
            return etag
        if await self.uses_kms():
            losses.append("SSE-KMS versions use the bucket's KMS key instead of their own keys")
            return etag
        losses.append("SSE-KMS versions are no longer protected by a KMS key")
        if not _PLAIN_MD5.fullmatch(etag):
            return etag
        self._require_consent(
            "the version uses SSE-KMS, so its ETag is not an MD5 digest. Clients that verify "
            "downloads reject the copy, unless Rucket's bucket uses SSE-KMS by default",
            f"The ETags of SSE-KMS versions got the suffix {OPAQUE_ETAG_SUFFIX}, so that clients "
            "do not compare them with the data",
            losses,
        )
        return etag + OPAQUE_ETAG_SUFFIX

    async def require_encryption(self, losses: list[str]) -> None:
        """Checks that Rucket encrypts the copy of an encrypted version."""
        if self._encrypts is None:
            self._encrypts = await self._target.encrypts()
        if not self._encrypts:
            self._require_consent(
                "the version is encrypted, but Rucket would store it unencrypted. Give Rucket's "
                "bucket a default encryption, or set storage.encryption.enabled",
                "Encrypted versions are stored unencrypted, because Rucket's bucket has no "
                "default encryption",
                losses,
            )

    async def uses_kms(self) -> bool:
        """Returns whether Rucket encrypts the copies with a KMS key."""
        if self._uses_kms is None:
            self._uses_kms = await self._target.has_setting("encryption", b"aws:kms")
        return self._uses_kms

    def _require_consent(self, problem: str, warning: str, losses: list[str]) -> None:
        if not self._options.accepts_losses:
            raise UncopyableError(f"{problem}. To copy it anyway, pass {ACCEPT_LOSSES}")
        losses.append(warning)

    def _unknown_lock_headers(self, headers: Mapping[str, str]) -> set[str]:
        known = frozenset() if self._source.has_locks is False else _LOCK_HEADERS
        return {
            name
            for name, value in headers.items()
            if _LOCK_HEADER.match(name)
            and name not in known
            and value.upper() not in {"", "OFF", "FALSE"}
            and not name.startswith(_EVENT_HOLD_DURATION)
        }

    def _check_headers(self, headers: Mapping[str, str], losses: list[str]) -> None:
        for name in headers:
            if name.startswith("x-amz-") and not name.startswith(_HANDLED_HEADERS):
                if len(self._header_names) < _HEADER_NAMES_MAX:
                    self._header_names.add(name)
                subject = f"The header {name[:100]} was"
                if name not in self._header_names:
                    subject = "Further unknown headers were"
                losses.append(f"{subject} left out")

    async def _check_acl(self, version: Listed, losses: list[str]) -> None:
        """Only a dry run checks every version, because the request would slow down each copy."""
        self._read_count += 1
        is_sampled = self._read_count % _ACL_SAMPLE_INTERVAL == 1
        if (self._options.is_dry_run or is_sampled) and grants_others_access(
            await self._acls.read(version, losses)
        ):
            losses.append(
                "Object ACLs that grant access to others are not copied. Replace them with a "
                "bucket policy. Only a dry run counts all of these versions"
            )


def grants_others_access(acl: bytes) -> bool:
    """Returns whether an ACL document has a grantee besides the owner."""
    owner = _OWNER.search(acl)
    grantees = filter(None, map(_GRANTEE_NAME.search, _GRANTEE.findall(acl)))
    # Garage names no owner, and shows the permissions of the requester's key as grants.
    return any(each[1] != b"ID" or (owner and each[2] != owner[1]) for each in grantees)
