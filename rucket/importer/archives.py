"""Reads MinIO's IAM and bucket exports.

These ZIP archives come from ``mc admin cluster iam export`` and ``mc admin cluster bucket export``.

An archive is read into memory and is never extracted. Error messages do not quote its contents,
which include secret keys.
"""

from __future__ import annotations

import io
import zipfile
import zlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import OperatingError, S3Error
from rucket.model.records import UNDECODABLE
from rucket.wire.xml.reader import parse_document

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path


SIZE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The size limit for an archive, and also for its uncompressed contents."""

XML_ROOTS: Final = {
    "bucket-encryption.xml": "ServerSideEncryptionConfiguration",
    "lifecycle.xml": "LifecycleConfiguration",
    "notification.xml": "NotificationConfiguration",
    "object-lock.xml": "ObjectLockConfiguration",
    "tagging.xml": "Tagging",
    "versioning.xml": "VersioningConfiguration",
}
"""The root element of each XML file that can be imported for a bucket."""

_IAM_DIRECTORY: Final = "iam-assets"
_ENCRYPTED_FLAG: Final = 1
_UNREADABLE: Final = (zipfile.BadZipFile, zlib.error, EOFError, ValueError, NotImplementedError)


class ArchiveError(OperatingError):
    """An archive is damaged, too large or not an export."""

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(
            f"cannot import {path}: {problem}. Nothing was changed. Create the archives with `mc "
            "admin cluster iam export` and `mc admin cluster bucket export`"
        )


class User(msgspec.Struct, rename="camel"):
    """A user in ``users.json``. The user's name is also the access key."""

    secret_key: str
    status: str


class Group(msgspec.Struct):
    """A group in ``groups.json``."""

    status: str
    members: list[str] | None = None


class PolicyMapping(msgspec.Struct):
    """The policies of a user or group, as a comma-separated list."""

    policy: str

    @property
    def names(self) -> list[str]:
        """The names of the policies."""
        return sorted({name.strip() for name in self.policy.split(",")} - {""})


class ServiceAccount(msgspec.Struct, rename="camel"):
    """A service account in ``svcaccts.json``."""

    parent: str
    secret_key: str
    status: str
    session_policy: dict[str, Any] | str | None = None
    claims: dict[str, Any] | None = None
    name: str = ""
    description: str = ""
    expiration: str | None = None


class Quota(msgspec.Struct):
    """A bucket's ``quota.json``. Depending on MinIO's version, the limit is `size` or `quota`."""

    quota: int = 0
    size: int = 0
    rate: int = 0
    requests: int = 0
    quotatype: str = ""


@dataclass(frozen=True)
class IamExport:
    """The contents of an IAM export.

    Attributes:
        external_mappings: The policies of identities from LDAP or OpenID Connect.
        unknown_files: The files that this release does not understand.
    """

    policies: dict[str, dict[str, Any]]
    users: dict[str, User] = field(repr=False)
    groups: dict[str, Group]
    service_accounts: dict[str, ServiceAccount] = field(repr=False)
    user_mappings: dict[str, PolicyMapping]
    group_mappings: dict[str, PolicyMapping]
    external_mappings: dict[str, PolicyMapping]
    unknown_files: list[str]


BucketExport = dict[str, dict[str, bytes]]
"""The files of each bucket, by bucket name and file name."""


def read_exports(paths: Sequence[Path]) -> tuple[IamExport | None, BucketExport]:
    """Reads and validates IAM and bucket export archives.

    Raises:
        ArchiveError: An archive is unusable, or repeats the contents of an earlier archive.
        OSError: A file cannot be read.
    """
    identities: IamExport | None = None
    buckets: BucketExport = {}
    for path in paths:
        files = _read_zip(path)
        if _is_iam_export(files):
            if identities is not None:
                raise ArchiveError(path, "more than one IAM export was given. Pass only one")
            identities = _iam_export(path, files)
            continue
        found = _bucket_export(path, files)
        if repeated := found.keys() & buckets.keys():
            raise ArchiveError(
                path, f"the bucket {min(repeated)!r} appears in more than one archive"
            )
        buckets |= found
    return identities, buckets


def _read_zip(path: Path) -> dict[str, bytes]:
    limit = f"{SIZE_BYTES_MAX // 2**20} MiB"
    with path.open("rb") as file:
        content = file.read(SIZE_BYTES_MAX + 1)
    if len(content) > SIZE_BYTES_MAX:
        raise ArchiveError(path, f"the file is larger than {limit}")
    files: dict[str, bytes] = {}
    try:
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            entries = [entry for entry in archive.infolist() if not entry.filename.endswith("/")]
            if sum(entry.file_size for entry in entries) > SIZE_BYTES_MAX:
                raise ArchiveError(
                    path, f"the archive's uncompressed contents are larger than {limit}"
                )
            for entry in entries:
                _check_entry(path, entry, is_repeated=entry.filename in files)
                with archive.open(entry) as member:
                    # The size argument bounds the memory even if the declared size is wrong.
                    files[entry.filename] = member.read(entry.file_size + 1)
    except _UNREADABLE as error:
        raise ArchiveError(
            path, f"the file is damaged or is not a ZIP archive ({error})"
        ) from error
    return files


def _check_entry(path: Path, entry: zipfile.ZipInfo, *, is_repeated: bool) -> None:
    if is_repeated:
        raise ArchiveError(path, f"the archive contains {entry.filename!r} twice")
    is_supported = entry.compress_type in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
    if entry.flag_bits & _ENCRYPTED_FLAG or not is_supported:
        raise ArchiveError(
            path, f"{entry.filename!r} is encrypted or uses an unsupported compression method"
        )


def _is_iam_export(files: dict[str, bytes]) -> bool:
    """Whether the files are an IAM export and not an export of a bucket named ``iam-assets``."""
    return (
        any(name.startswith(f"{_IAM_DIRECTORY}/") for name in files)
        and f"{_IAM_DIRECTORY}/quota.json" not in files
    )


def _iam_export(path: Path, files: dict[str, bytes]) -> IamExport:
    def pop_file[T](name: str, kind: type[T], default: bytes | None = None) -> T:
        # Only files that cannot restrict access are optional and have a default.
        name = f"{_IAM_DIRECTORY}/{name}.json"
        content = files.pop(name, default)
        if content is None:
            raise ArchiveError(path, f"{name} is missing from the archive")
        return _decode(path, name, content, kind)

    return IamExport(
        pop_file("policies", dict[str, dict[str, Any]]),
        pop_file("users", dict[str, User]),
        pop_file("groups", dict[str, Group]),
        pop_file("svcaccts", dict[str, ServiceAccount]),
        pop_file("user_mappings", dict[str, PolicyMapping]),
        pop_file("group_mappings", dict[str, PolicyMapping]),
        pop_file("stsuser_mappings", dict[str, PolicyMapping], b"{}")
        | pop_file("stsgroup_mappings", dict[str, PolicyMapping], b"{}"),
        sorted(files),
    )


def _bucket_export(path: Path, files: dict[str, bytes]) -> BucketExport:
    buckets: BucketExport = {}
    for name, content in files.items():
        bucket, _, file = name.partition("/")
        if not bucket or not file or "/" in file:
            raise ArchiveError(
                path, f"the file {name!r} does not belong in an IAM or bucket export"
            )
        if file == "quota.json":
            _decode(path, name, content, Quota)
        elif file == "policy.json":
            _decode(path, name, content, dict[str, Any])
        elif file in XML_ROOTS:
            try:
                parse_document(content, XML_ROOTS[file], SIZE_BYTES_MAX)
            except S3Error as error:
                raise ArchiveError(path, f"{name!r} is not a valid {XML_ROOTS[file]}") from error
        buckets.setdefault(bucket, {})[file] = content
    for bucket, found in buckets.items():
        if found.keys().isdisjoint({"quota.json", "policy.json", *XML_ROOTS}):
            raise ArchiveError(path, f"the directory {bucket!r} contains no bucket settings")
    return buckets


def _decode[T](path: Path, name: str, content: bytes, kind: type[T]) -> T:
    try:
        return json_decoder(kind).decode(content)
    except UNDECODABLE as error:
        raise ArchiveError(path, f"{name!r} is damaged ({error})") from error
