"""Creates the exported buckets and imports their settings.

Each setting is imported only if the bucket does not have that setting yet.
"""

from __future__ import annotations

import json
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final

from rucket.importer.archives import Quota
from rucket.importer.bucket_documents import CONVERSIONS, canonical, serialize
from rucket.importer.destination import RefusedError, parse_xml
from rucket.importer.report import NotImportedError, Status, conflict
from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import S3Error
from rucket.model.names import check_bucket_name
from rucket.policy.bucket_policy import read_policy
from rucket.service.minio.bucket_policy_translation import (
    have_same_statements,
    translate_bucket_policy,
)
from rucket.service.minio.policy_comparison import encode
from rucket.wire.xml.minio_documents import normalize_document

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

    from rucket.importer.archives import BucketExport
    from rucket.importer.destination import Destination
    from rucket.importer.report import Item, Report

_GUARDED_SETTINGS: Final = ("policy", "lifecycle", "object-lock")
"""Settings that could make a bucket's existing objects public, delete them or lock them."""

_EMPTY_TARGETS: Final = (b"<BucketTargets></BucketTargets>", b"{}", b"null", b"")
_NO_EQUIVALENT: Final = {
    "replication.xml": "Replication rules refer to MinIO's remote targets. Set up bucket "
    "replication again after the objects are copied.",
    "bucket-targets.json": "Remote targets are not imported. Define replication targets in the "
    "server's settings.",
}


class BucketImport:
    """Imports a bucket export into the root user's account.

    Args:
        changes_used_buckets: Whether a bucket that already contains objects may receive a policy,
            lifecycle rules or Object Lock, and may be converted to ignore ACLs.
        keeps_acls: Whether to skip the conversion that makes buckets ignore ACLs.
        uses_server_defaults: Whether to skip giving buckets MinIO's rules for keys and uploads.
    """

    def __init__(
        self,
        destination: Destination,
        report: Report,
        *,
        changes_used_buckets: bool,
        keeps_acls: bool = False,
        uses_server_defaults: bool = False,
    ) -> None:
        self._destination = destination
        self._report = report
        self._keeps_acls = keeps_acls
        self._uses_server_defaults = uses_server_defaults
        self._changes_used_buckets = changes_used_buckets

    def run(self, export: BucketExport) -> None:
        """Imports all buckets."""
        listing = parse_xml(self._destination.find("/") or b"<Buckets/>")
        owned_buckets = {each.text for each in listing.iterfind(".//Bucket/Name")}
        for bucket, files in sorted(export.items()):
            with self._report.item("bucket", bucket) as item:
                if bucket in owned_buckets:
                    item.status = Status.UNCHANGED
                else:
                    self._create(bucket)
                if not self._keeps_acls:
                    self._ignore_acls(item)
                if not self._uses_server_defaults:
                    self._make_compatible(item)
            if item.is_imported:
                self._import_settings(bucket, files, is_new=bucket not in owned_buckets)

    def _create(self, bucket: str) -> None:
        check_bucket_name(bucket)
        try:
            is_taken = self._destination.find(f"/{bucket}", location="") is not None
        except RefusedError as error:
            if error.code != "AccessDenied":
                raise
            is_taken = True
        if is_taken:
            raise conflict("another owner")
        self._destination.write("PUT", f"/{bucket}")

    def _ignore_acls(self, item: Item) -> None:
        """Makes a bucket ignore ACLs, unless applications may already depend on them.

        An existing empty bucket is converted too, because an interrupted import leaves one behind.
        """
        destination, bucket = self._destination, item.name
        if item.status is Status.UNCHANGED:
            summary = destination.find(f"/_admin/v1/account/buckets/{bucket}") or b"{}"
            mode = json.loads(summary).get("acls", "enabled")
            if mode == "ignored":
                return
            if not self._changes_used_buckets and (
                self._has_objects(bucket) or self._has_grants(bucket)
            ):
                item.notes.append(
                    f"The bucket is in use, so its ACLs stay {mode}. MinIO ignores ACLs, whereas "
                    "enabled ACLs can make uploads public. To convert the bucket, run `rucket "
                    f"admin bucket ignore-acls {bucket}`."
                )
                return
            item.notes.append("The import makes this existing bucket ignore ACLs, as MinIO does.")
        try:
            destination.write("POST", f"/_admin/v1/buckets/{bucket}/ignore-acls")
        except RefusedError as error:
            raise NotImportedError(
                Status.FAILED,
                f"The bucket exists, but could not be made to ignore ACLs: {error}. Run the "
                "import again, or pass --keep-acls to accept that ACL headers can make uploads "
                "public.",
            ) from error

    def _make_compatible(self, item: Item) -> None:
        """Gives a bucket MinIO's rules for keys and uploads, unless the bucket holds data."""
        destination, bucket = self._destination, item.name
        path = f"/_admin/v1/buckets/{bucket}/compatibility"
        wanted = {"strip_leading_slashes": True, "expire_uploads": True}
        advice = (
            "To strip leading slashes and expire idle uploads as MinIO does, run `rucket admin "
            f"bucket compatibility {bucket} --strip-slashes --expire-uploads`."
        )
        try:
            if item.status is Status.UNCHANGED:
                if json.loads(destination.find(path) or b"{}") == wanted:
                    return
                uploads = destination.find(f"/{bucket}", uploads="") or b"<Missing/>"
                if self._has_objects(bucket) or parse_xml(uploads).find("Upload") is not None:
                    item.notes.append(f"The bucket keeps its rules for keys and uploads. {advice}")
                    return
            destination.write("PATCH", path, json.dumps(wanted).encode())
        except RefusedError as error:
            item.notes.append(
                f"The server refused MinIO's rules for keys and uploads ({error}). {advice}"
            )

    def _has_grants(self, bucket: str) -> bool:
        acl = parse_xml(self._destination.find(f"/{bucket}", acl="") or b"<Missing/>")
        owner_id = acl.findtext("Owner/ID")
        return any(each.findtext("ID") != owner_id for each in acl.iterfind(".//Grantee"))

    def _import_settings(self, bucket: str, files: dict[str, bytes], *, is_new: bool) -> None:
        for file, (setting, convert) in CONVERSIONS.items():
            if file in files:
                root = parse_xml(files[file])
                with suppress(S3Error):  # The server then refuses the document too.
                    root = parse_xml(normalize_document(files[file], root.tag))
                notes: list[str] = []
                is_needed = convert(root, notes)
                if is_needed or notes:
                    with self._report.item(setting, bucket) as item:
                        item.notes += notes
                        if is_needed:
                            self._import_document(item, root, is_new=is_new)
                        else:
                            item.status = Status.SKIPPED
        quota = json_decoder(Quota).decode(files.get("quota.json", b"{}"))
        if quota.size or quota.quota or quota.rate or quota.requests:
            with self._report.item("quota", bucket) as item:
                self._import_quota(item, quota)
        if "policy.json" in files:
            with self._report.item("bucket policy", bucket) as item:
                self._import_policy(item, files["policy.json"])
        for file in sorted(files.keys() - {*CONVERSIONS, "quota.json", "policy.json"}):
            if files[file].strip() not in _EMPTY_TARGETS:
                reason = _NO_EQUIVALENT.get(file, "Rucket does not recognize this bucket setting.")
                self._report.skip("file", f"{bucket}/{file}", reason)

    def _import_document(self, item: Item, root: Element, *, is_new: bool) -> None:
        bucket, setting = item.name, item.kind
        # The settings of a new bucket are only the server's defaults, and may be replaced.
        found = None if is_new else self._destination.find(f"/{bucket}", **{setting: ""})
        existing = None if found is None else parse_xml(found)
        if existing is not None and canonical(existing) == canonical(root):
            item.status = Status.UNCHANGED
            return
        if existing is not None and setting == "encryption":
            raise NotImportedError(
                Status.CONFLICT,
                "The bucket's existing encryption settings differ from the export and were left "
                "unchanged. Use `mc encrypt set` to change them.",
            )
        if existing is not None and len(existing):
            raise conflict("different values")
        for target in sorted({each.text or "" for each in root.iterfind("*/Queue")}):
            if target not in self._targets:
                raise NotImportedError(
                    Status.FAILED,
                    f"The server has no notification target {target}. Add it to [notifications] "
                    "in the server's settings, and run the import again.",
                )
        if setting == "encryption" and self._destination.is_dry_run:
            item.notes.append("A dry run cannot check whether the server has the encryption key.")
        self._put(bucket, setting, serialize(root))

    def _import_quota(self, item: Item, quota: Quota) -> None:
        if quota.rate or quota.requests:
            item.notes.append("Rucket does not support per-bucket bandwidth or request limits.")
        limit = quota.size or quota.quota
        if not limit or quota.quotatype not in ("", "hard"):
            raise NotImportedError(
                Status.SKIPPED,
                "The quota was not imported, because Rucket supports only hard size limits.",
            )
        path = f"/_admin/v1/buckets/{item.name}/quota"
        found = self._destination.find(path)
        existing = None if found is None else json.loads(found)["max_bytes"]
        if existing is None:
            self._destination.write("PUT", path, encode({"max_bytes": limit}))
        elif existing == limit:
            item.status = Status.UNCHANGED
        else:
            raise conflict(f"a limit of {existing} bytes")

    def _import_policy(self, item: Item, original: bytes) -> None:
        policy, notes, losses = translate_bucket_policy(original, item.name, is_exported=True)
        item.notes += [*losses, *notes]
        if not policy:
            raise NotImportedError(
                Status.SKIPPED,
                "No Allow statements remain after translating the MinIO policy for Rucket.",
            )
        found = self._destination.find(f"/{item.name}", policy="")
        if found is None:
            self._check_guard(item.name, "policy")
            if read_policy(policy).is_public:
                self._allow_public_policy(item)
            self._destination.write("PUT", f"/{item.name}", policy, None, policy="")
        elif any(have_same_statements(found, each) for each in (policy, original)):
            item.status = Status.UNCHANGED
        else:
            raise conflict("different statements")

    def _allow_public_policy(self, item: Item) -> None:
        """Lifts the part of the public access block that would refuse a public policy."""
        found = self._destination.find(f"/{item.name}", publicAccessBlock="")
        if found is None or (block := parse_xml(found)).findtext("BlockPublicPolicy") != "true":
            return
        for option in (*block.iter("BlockPublicPolicy"), *block.iter("RestrictPublicBuckets")):
            option.text = "false"
        self._put(item.name, "publicAccessBlock", serialize(block))
        item.notes.append(
            "The policy is public, so the import turns off BlockPublicPolicy and "
            "RestrictPublicBuckets in the bucket's public access block."
        )

    def _put(self, bucket: str, setting: str, document: bytes) -> None:
        self._check_guard(bucket, setting)
        self._destination.write("PUT", f"/{bucket}", document, None, **{setting: ""})

    def _check_guard(self, bucket: str, setting: str) -> None:
        is_guarded = setting in _GUARDED_SETTINGS and not self._changes_used_buckets
        if is_guarded and self._has_objects(bucket):
            raise NotImportedError(
                Status.CONFLICT,
                "The bucket already contains objects, and this setting could make them public, "
                "delete them or lock them. If that is intended, run the import with "
                "--change-used-buckets.",
            )

    def _has_objects(self, bucket: str) -> bool:
        listing = self._destination.find(f"/{bucket}", **{"versions": "", "max-keys": "1"})
        return listing is not None and parse_xml(listing).find(".//Key") is not None

    @cached_property
    def _targets(self) -> list[str]:
        """The ARNs of the server's notification targets."""
        return self._destination.read_json("/minio/admin/v3/info").get("sqsARN") or []
