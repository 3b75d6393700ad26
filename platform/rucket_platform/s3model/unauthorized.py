"""Derives a request without permission from each of botocore's bucket and object operations.

A store may validate a request before it checks the permissions, so most writes have a valid example
here. Any other operation, including one that a newer botocore adds, gets generated parameters. No
request names a bucket that does not belong to the program.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model import guards, model, ways
from rucket_platform.s3model.client import service_model
from rucket_platform.s3model.steps import Step, Symbol, elsewhere, optional, step

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_KEY, _UPLOAD, _NAME = "target", "target-upload", "verify"
_BUCKET = Symbol(lambda scope: scope.bucket.name)
_BUCKET_ARN = Symbol(lambda scope: f"arn:aws:s3:::{scope.bucket.name}")
_SCALARS = {"boolean": False, "integer": 1, "long": 1, "blob": b"x", "timestamp": ways.PAST}
_LOCKS = ("Retention", "LegalHold")


def _operations() -> dict[str, Any]:
    """Return the operations by name. A deprecated operation has the URL of its successor."""
    service = service_model()
    return {
        one.name: one
        for one in map(service.operation_model, service.operation_names)
        if one.http["requestUri"].startswith("/{Bucket}") and not one.deprecated
    }


def _generated(shape: Any, name: str = "") -> Any:
    """Return a value that has only the required members of a shape."""
    if shape.type_name == "structure":
        return {one: _generated(shape.members[one], one) for one in shape.required_members}
    if shape.type_name == "list":
        return [_generated(shape.member)]
    if shape.type_name != "string":
        return _SCALARS.get(shape.type_name, {})
    if "Bucket" in name:
        return _BUCKET_ARN
    return shape.enum[0] if shape.enum else _NAME


def _unmodeled_settings(label: str) -> list[Step]:
    """Store settings that cost nothing and affect no object. Each label gives other values."""
    rule = {"ID": label, "Status": "Enabled", "Filter": {"Prefix": "unused/"}}
    lifecycle = {"Rules": [rule | {"Expiration": {"Days": 365}}]}
    return [
        step("PutBucketLifecycleConfiguration", LifecycleConfiguration=lifecycle),
        step("PutBucketTagging", Tagging={"TagSet": [{"Key": _NAME, "Value": label}]}),
        step("PutBucketWebsite", WebsiteConfiguration={"IndexDocument": {"Suffix": label}}),
    ]


def _settings(label: str) -> list[Step]:
    cors = {"AllowedOrigins": [f"https://{label}.example.com"], "AllowedMethods": ["GET"]}
    policy = guards.set_policy(guards.statement("Deny", "GetObject", label))
    return [*_unmodeled_settings(label), guards.set_cors(cors), policy]


def _examples() -> list[Step]:
    """Return valid requests. Each write would change what `every_operation` has prepared."""
    logging = {"LoggingEnabled": {"TargetBucket": _BUCKET, "TargetPrefix": "logs/"}}
    events: dict[str, Any] = {"EventBridgeConfiguration": {}}
    query = {"Expression": "SELECT * FROM S3Object", "ExpressionType": "SQL"}
    formats: dict[str, Any] = {f"{side}Serialization": {"CSV": {}} for side in ("Input", "Output")}
    source = Symbol(lambda scope: f"/{scope.bucket.name}/{_KEY}")
    return [
        *_settings("changed"),
        guards.set_blocks("BlockPublicPolicy"),
        guards.set_encryption(BucketKeyEnabled=True),
        guards.set_lock(),
        guards.set_ownership("BucketOwnerPreferred"),
        guards.set_versioning("Suspended"),
        step("PutBucketAbac", AbacStatus={"Status": "Enabled"}),
        step("PutBucketAccelerateConfiguration", AccelerateConfiguration={"Status": "Suspended"}),
        step("PutBucketAcl", ACL="public-read"),
        step("PutBucketLogging", BucketLoggingStatus=logging),
        step("PutBucketNotificationConfiguration", NotificationConfiguration=events),
        *(ways.put(_KEY), ways.copy(_KEY, "source"), ways.delete_many([_KEY])),
        *(ways.attributes(_KEY), ways.set_tags(_KEY, [("changed", "1")])),
        *(guards.retain(_KEY, "GOVERNANCE", guards.COMPLIANCE_S), guards.set_hold(_KEY, "ON")),
        step("PutObjectAcl", _KEY, ACL="public-read"),
        step("RenameObject", "renamed", RenameSource=source),
        step("RestoreObject", _KEY, RestoreRequest={"Days": 1}),
        step("SelectObjectContent", _KEY, **query, **formats),
        *(ways.part(_UPLOAD, 1), ways.copy_part(_UPLOAD, 1, "source"), ways.complete(_UPLOAD)),
        *(ways.on_upload(name, _UPLOAD) for name in ("ListParts", "AbortMultipartUpload")),
    ]


def requests() -> dict[str, Step]:
    """Return one request for each operation."""
    examples, found = {one.operation: one for one in _examples()}, {}
    for name, operation in _operations().items():
        parameters = _generated(operation.input_shape)
        del parameters["Bucket"]
        key = _KEY if parameters.pop("Key", "") else ""
        found[name] = examples.get(name) or step(name, key, **parameters)
    return found


def _reader_of(write: Step, operations: dict[str, Any]) -> str:
    """Return the operation that shows the effect of a write."""
    if "UploadId" in write.parameters:
        return "ListParts"
    if write.operation == "CreateMultipartUpload":
        return "ListMultipartUploads"
    url = operations[write.operation].http["requestUri"]
    same = (name for name, one in operations.items() if one.http["requestUri"] == url)
    return next((name for name in same if name[:3] == "Get" and "?" in url), "ListObjectsV2")


def _attempts(steps: Sequence[Step], flaw: str) -> Iterator[Step]:
    """Send steps with a flaw. The owner reads the subject of a write before and afterwards."""
    operations, readers = _operations(), requests()

    def flawed(one: Step) -> list[Step]:
        return optional([replace(one, flaw=flaw)])

    writes: dict[str, list[Step]] = {}
    for one in steps:
        if one.is_read:
            yield from flawed(one)
        else:
            writes.setdefault(_reader_of(one, operations), []).append(one)
    for name, group in writes.items():
        yield (witness := replace(readers[name], tolerance="witness", paging="first"))
        for one in group:
            yield from (*flawed(one), witness)


def every_operation(flaw: str, names: Sequence[str] = ()) -> list[Step]:
    """Prepare a private bucket, and try all operations or the named ones with a flaw."""
    steps = [one for name, one in requests().items() if not names or name in names]
    locks = [one for one in steps if one.operation.endswith(_LOCKS)]
    removal = [one for one in steps if one.operation == "DeleteBucket"]
    rename = [one for one in steps if one.operation == "RenameObject"]
    tagging = ways.set_tags(_KEY, [("original", "1")])
    abac = step("PutBucketAbac", AbacStatus={"Status": "Disabled"})
    return [
        *(ways.put(_KEY), ways.put("source"), ways.start(_UPLOAD), ways.part(_UPLOAD, 1)),
        *optional([tagging, *_settings("original"), guards.set_encryption(), abac]),
        *_attempts([one for one in steps if one not in (*locks, *removal, *rename)], flaw),
        # Object Lock comes late, because it would be a second reason to refuse some requests.
        *optional([guards.set_lock(), guards.set_hold(_KEY, "OFF")]),
        *_attempts(locks, flaw),
        # Only an empty bucket can be deleted, and a rename needs a bucket without versioning.
        *elsewhere([*_attempts(removal, flaw), ways.put(_KEY), *_attempts(rename, flaw)]),
    ]


def administration(**how: Any) -> list[Step]:
    """Return the requests about a bucket's settings, which no grant on its objects permits."""
    steps = [
        one
        for name, one in requests().items()
        if not one.key and name.startswith(("Get", "Put", "Update", "Delete", "CreateBucket"))
        if name not in {"CreateBucket", "DeleteObjects"}
        # A store may take a read that it does not know for a listing, which may be public.
        if name in model.OPERATIONS or not one.is_read
    ]
    return [*optional(_unmodeled_settings("original")), *guards.sent(steps, **how)]
