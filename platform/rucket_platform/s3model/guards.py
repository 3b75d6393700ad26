"""The steps that set protections, and every way of getting at data past them.

A protection is checked by setting it, and then sending each of these requests. The model decides
which requests the store must refuse, so a list also proves that the other requests still work.
"""

from __future__ import annotations

import base64
import json
from dataclasses import replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model import ways
from rucket_platform.s3model.model.acls import AUTHENTICATED, EVERYONE
from rucket_platform.s3model.model.content import checksum_of, data
from rucket_platform.s3model.model.settings import BLOCKS
from rucket_platform.s3model.steps import (
    Scope,
    Step,
    Symbol,
    Unresolved,
    digest,
    etag,
    named,
    optional,
    part_number,
    probe,
    resolve,
    step,
    version_id,
)
from rucket_platform.s3model.ways import copy, copy_part, delete, delete_many, get, head, put

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from datetime import datetime

# Nobody can remove a compliance retention, so the cleanup must be able to wait for its end.
COMPLIANCE_S = 15
GOVERNANCE_S = 120
ANONYMOUS: dict[str, Any] = {"flaw": "anonymous"}
SECOND: dict[str, Any] = {"flaw": "second"}
BYPASS: dict[str, Any] = {"BypassGovernanceRetention": True}
HOLD: dict[str, Any] = {"ObjectLockLegalHoldStatus": "ON"}
NOTHING_BLOCKED = {"EncryptionType": ["NONE"]}
SSE_S3: dict[str, Any] = {"ServerSideEncryption": "AES256"}


def _site(name: str, reason: str = "") -> Symbol:
    def value(scope: Scope) -> object:
        if found := getattr(scope.bucket.site, name):
            return found
        raise Unresolved(reason)

    return Symbol(value)


OWNER_ID = _site("owner_id")
SECOND_ID = _site("second_id", "The second key cannot list buckets, or is in the same account.")
HOSTED: dict[str, Any] = {
    "VirtualHost": _site(
        "domain", "The store ignored a virtual-hosted address. See --virtual-host-domain."
    )
}


def sent(steps: Iterable[Step], **how: Any) -> list[Step]:
    """Return steps with another caller or with further parameters."""
    flaw = how.pop("flaw", "")
    return [replace(one, flaw=flaw or one.flaw, parameters=one.parameters | how) for one in steps]


def version(key: str, index: int = -1) -> dict[str, Any]:
    """Return the parameter that names a version."""
    return {"VersionId": version_id(key, index)}


def set_versioning(status: str) -> Step:
    """Enable or suspend versioning."""
    return step("PutBucketVersioning", VersioningConfiguration={"Status": status})


def _scalar(values: list[str]) -> str | list[str]:
    return values[0] if len(values) == 1 else values


def statement(effect: str, actions: str, resources: str, **elements: Any) -> dict[str, Any]:
    """Return a statement for everyone, unless `elements` has a principal.

    Args:
        actions: Actions without `s3:`, separated by spaces. A leading `!` selects NotAction.
        resources: Patterns of keys, or `.` for the bucket. A leading `!` selects NotResource.
    """
    # NotResource covers the bucket itself. With a wildcard, it could lock out the cleanup.
    assert {*actions.split()} <= {"GetObject", "PutObject"} or not resources.startswith("!")

    def arns(scope: Scope) -> object:
        paths = ("" if one == "." else f"/{one}" for one in resources.lstrip("!").split())
        return _scalar([f"arn:aws:s3:::{scope.bucket.name}{path}" for path in paths])

    names = [f"s3:{name}" for name in actions.lstrip("!").split()]
    return {
        "Effect": effect,
        **({} if "NotPrincipal" in elements else {"Principal": "*"}),
        "Not" * actions.startswith("!") + "Action": _scalar(names),
        "Not" * resources.startswith("!") + "Resource": Symbol(arns),
    } | elements


def set_policy(*statements: dict[str, Any]) -> Step:
    """Replace the bucket's policy."""
    document = {"Version": "2012-10-17", "Statement": list(statements)}
    policy = Symbol(lambda scope: json.dumps(resolve(document, scope)))
    return step("PutBucketPolicy", Policy=policy)


def set_blocks(*names: str) -> Step:
    """Turn on exactly these public access blocks."""
    flags = {name: name in names for name in BLOCKS}
    return step("PutPublicAccessBlock", PublicAccessBlockConfiguration=flags)


def set_ownership(ownership: str) -> Step:
    """Set the ownership controls."""
    controls = {"Rules": [{"ObjectOwnership": ownership}]}
    return step("PutBucketOwnershipControls", OwnershipControls=controls)


def set_encryption(**elements: Any) -> Step:
    """Make SSE-S3 the bucket's default."""
    rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}} | elements]
    return step("PutBucketEncryption", ServerSideEncryptionConfiguration={"Rules": rules})


def set_cors(*rules: dict[str, Any]) -> Step:
    """Replace the CORS rules."""
    return step("PutBucketCors", CORSConfiguration={"CORSRules": list(rules)})


def preflight(origin: str, method: str, key: str = "k", **options: Any) -> Step:
    """Send the request with which a browser asks for permission."""
    return step("OptionsObject", key, Origin=origin, RequestMethod=method, **options)


def grant(header: str, grantee: str | Symbol = EVERYONE) -> dict[str, Any]:
    """Return the headers that give one permission away, and that keep the owner's control."""

    def text(one: str | Symbol) -> Symbol:
        kind = "uri" if isinstance(one, str) else "id"
        return Symbol(lambda scope: f'{kind}="{resolve(one, scope)}"')

    return {"GrantFullControl": text(OWNER_ID), header: text(grantee)}


def grant_in_body(permission: str, group: str = EVERYONE) -> dict[str, Any]:
    """Return an ACL as a document."""
    grants = [
        {"Grantee": {"Type": "CanonicalUser", "ID": OWNER_ID}, "Permission": "FULL_CONTROL"},
        {"Grantee": {"Type": "Group", "URI": group}, "Permission": permission},
    ]
    return {"AccessControlPolicy": {"Owner": {"ID": OWNER_ID}, "Grants": grants}}


def customer_key(number: int, prefix: str = "") -> dict[str, Any]:
    """Return SSE-C key 1 or 2. With the prefix "CopySource", it is the key of a copy's source."""
    key = data(number, 32)
    values = {
        "Algorithm": "AES256",
        "Key": base64.b64encode(key).decode(),
        "KeyMD5": checksum_of("MD5", key),
    }
    return {f"{prefix}SSECustomer{name}": value for name, value in values.items()}


def key_with_digest(digest: str) -> dict[str, Any]:
    """Return the parameters of the SSE-C key that has a digest, or none for an empty digest."""
    keys = map(customer_key, (1, 2) if digest else ())
    return next((key for key in keys if key["SSECustomerKeyMD5"] == digest), {})


def _limited(mode: str, until: datetime, scope: Scope) -> datetime:
    if mode == "COMPLIANCE" and until > scope.now + timedelta(seconds=COMPLIANCE_S + 3):
        raise Unresolved
    return until.replace(microsecond=0)


def retention(mode: str, duration_s: int = 0) -> dict[str, Any]:
    """Return the parameters that lock a new version, by default for the mode's usual time."""
    duration = timedelta(seconds=duration_s or (COMPLIANCE_S if mode[0] == "C" else GOVERNANCE_S))
    until = Symbol(lambda scope: _limited(mode, scope.now + duration, scope))
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": until}


def retain(key: str, mode: str, duration_s: int = 0, **options: Any) -> Step:
    """Set a retention that starts now."""
    until = retention(mode, duration_s)["ObjectLockRetainUntilDate"]
    given = {"Mode": mode, "RetainUntilDate": until}
    return step("PutObjectRetention", key, Retention=given, **options)


def shift(key: str, mode: str, offset_s: int, index: int = -1, **options: Any) -> Step:
    """Move the end of a version's retention by some seconds, and set its mode."""

    def until(scope: Scope) -> datetime:
        found = scope.bucket.find(key, version_id(key, index).resolve(scope))
        if not (found and (old := found.protection.retention)) or old.is_default:
            raise Unresolved
        return _limited(mode, old.until + timedelta(seconds=offset_s), scope)

    given = {"Mode": mode, "RetainUntilDate": Symbol(until)}
    return step("PutObjectRetention", key, Retention=given, **options)


def set_hold(key: str, status: str, **options: Any) -> Step:
    """Turn a legal hold on or off."""
    return step("PutObjectLegalHold", key, LegalHold={"Status": status}, **options)


def set_lock(days: int = 0) -> Step:
    """Enable Object Lock. A default lasts days, so it always has the removable governance mode."""
    rule = {"Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": days}}} if days else {}
    given = {"ObjectLockEnabled": "Enabled"} | rule
    return step("PutObjectLockConfiguration", ObjectLockConfiguration=given)


def with_digests(steps: Iterable[Step]) -> list[Step]:
    """Add the Content-MD5 that AWS requires for data that gets a retention."""
    return [
        sent([one], **digest("MD5"))[0] if "Body" in one.parameters and one.via != "form" else one
        for one in steps
    ]


def opening() -> list[Step]:
    """Undo the defaults of Amazon S3, which other stores may not know, and enable versioning."""
    steps = [set_blocks(), set_ownership("ObjectWriter"), set_versioning("Enabled")]
    return optional([*steps, step("GetBucketAcl")])


def policy_probes() -> list[Step]:
    """End the program unless a policy can publish an object. An account may block that."""
    published = set_policy(statement("Allow", "GetObject", "probe"))
    return [put("probe"), *probe([published, get("probe", **ANONYMOUS)])]


def acl_probes() -> list[Step]:
    """End the program unless an ACL can publish an object. An account may block that."""
    published = step("PutObjectAcl", "acl-probe", ACL="public-read")
    return [put("acl-probe"), *probe([published, get("acl-probe", **ANONYMOUS)])]


def lock_probes(*, needs_bypass: bool = True) -> list[Step]:
    """End the program unless the bucket has Object Lock, and the cleanup can remove its locks."""
    locked = put("probe", **retention("GOVERNANCE", COMPLIANCE_S))
    removal = [locked, delete("probe", **version("probe"), **BYPASS)] * needs_bypass
    return probe([step("GetObjectLockConfiguration"), *with_digests(removal)])


def customer_key_probes() -> list[Step]:
    """End the program unless the store accepts SSE-C, which Amazon S3 blocks in new buckets."""
    # A store may need a default in the same rule, or refuse a default without a master key.
    alone = {"Rules": [{"BlockedEncryptionTypes": NOTHING_BLOCKED}]}
    unblock = [step("PutBucketEncryption", ServerSideEncryptionConfiguration=alone)]
    unblock.append(set_encryption(BlockedEncryptionTypes=NOTHING_BLOCKED))
    # The response to SSE-S3 shows whether the store can encrypt a copy by itself.
    return [
        *optional(unblock),
        *probe([put("probe", **customer_key(1))]),
        *optional([put("probe", **SSE_S3)]),
    ]


def _for_caller(steps: Iterable[Step], how: dict[str, Any]) -> list[Step]:
    """An anonymous request has no signature, so most ways of signing it are the same."""
    is_anonymous = how.get("flaw") == "anonymous"
    return sent([one for one in steps if not is_anonymous or one.via in {"header", "form"}], **how)


def data_reads(key: str, **how: Any) -> list[Step]:
    """Return every request that returns an object's bytes or headers."""
    steps = [
        *(get(key), head(key), ways.attributes(key), get(key, Range="bytes=1-9")),
        *(get(key, PartNumber=part_number(key, 1)), get(key, IfNoneMatch=etag(key))),
        *(get(key, via="presigned"), head(key, via="presigned"), get(key, **HOSTED)),
        *(get(key, ResponseContentType="text/plain"), get(key, **version(key))),
        *(get(key, **version(key, 0)), head(key, **version(key, 0))),
        ways.attributes(key, **version(key, 0)),
    ]
    return _for_caller(steps, how)


def copies_of(key: str, target: str = "drop/sink", **how: Any) -> list[Step]:
    """Return every request that reads an object as a source. `target` needs an open upload."""
    steps = [
        *(copy(f"{target}-copy", key), copy(f"{target}-copy", key, 0, MetadataDirective="REPLACE")),
        *(copy_part(target, 1, key), copy_part(target, 2, key, 0, CopySourceRange="bytes=0-9")),
    ]
    return sent(steps, **how)


def reads(key: str, **how: Any) -> list[Step]:
    """Return every request that reveals anything about an object."""
    details = [
        step(operation, key, **options)
        for operation in ("GetObjectTagging", "GetObjectAcl")
        for options in ({}, version(key, 0))
    ]
    return [*data_reads(key, **how), *copies_of(key, **how), *sent(details, **how)]


def listings(**how: Any) -> list[Step]:
    """Return every request that reveals the names of keys."""
    names = ("ListObjects", "ListObjectsV2", "ListObjectVersions", "ListMultipartUploads")
    steps = [*map(step, names), step("HeadBucket"), step("ListObjectsV2", **HOSTED)]
    steps += [step("ListObjectsV2", via="presigned"), step("ListObjects", Delimiter="/")]
    return _for_caller(steps, how)


def creations(key: str, source: str = "source", **how: Any) -> list[Step]:
    """Return every request that sets the properties of a new version."""
    steps = [put(key, via=via) for via in ("header", "streamed", "trailer", "presigned", "form")]
    steps += [put(key, **HOSTED), put(key, via="form", **HOSTED), copy(key, source)]
    steps += [copy(key, source, MetadataDirective="REPLACE"), ways.start(f"{key}-parts")]
    return _for_caller(steps, how)


def upload_changes(key: str, source: str = "source", **how: Any) -> list[Step]:
    """Return every request about an upload that is already open."""
    steps = [ways.part(key, 1), ways.part(key, 1, via="presigned"), copy_part(key, 1, source)]
    steps += [ways.on_upload("ListParts", key), ways.complete(key)]
    return _for_caller([*steps, ways.on_upload("AbortMultipartUpload", key)], how)


def changes(key: str, **how: Any) -> list[Step]:
    """Return every request that changes an object in place."""
    steps = [
        one
        for options in ({}, version(key, 0))
        for one in (
            ways.set_tags(key, [("changed", "1")], **options),
            step("DeleteObjectTagging", key, **options),
            *optional([step("PutObjectAcl", key, ACL="private", **options)]),
        )
    ]
    return sent([*steps, copy(key, key, MetadataDirective="REPLACE")], **how)


def _in_batch(key: str, index: int | None, **options: Any) -> Step:
    return delete_many([named(key, index)], **options)


# Each function deletes a key's version with an index, or with None the key itself.
REMOVERS: Sequence[Callable[..., Step]] = (
    lambda key, index, **how: delete(key, **({} if index is None else version(key, index)), **how),
    lambda key, index, **how: REMOVERS[0](key, index, via="presigned", **how),
    lambda key, index, **how: REMOVERS[0](key, index, **HOSTED, **how),
    _in_batch,
    lambda key, index, **how: _in_batch(key, index, is_quiet=True, **HOSTED, **how),
    lambda key, index, **how: delete_many(["drop/first", named(key, index), "drop/last"], **how),
    lambda key, index, **how: _in_batch(key, index, is_quiet=True, **how),
)


def removals(key: str, **how: Any) -> list[Step]:
    """Return every request that deletes an object or its oldest version."""
    return _for_caller([remove(key, index) for index in (None, 0) for remove in REMOVERS], how)


def public_acls(key: str) -> list[Step]:
    """Return every request that publishes something with an ACL."""
    headers = ({"ACL": "public-read"}, {"ACL": "authenticated-read"}, grant("GrantRead"))
    others = (grant_in_body("READ"), grant("GrantReadACP", AUTHENTICATED))
    return [
        *creations(f"{key}-new", ACL="public-read"),
        *(put(f"{key}-new", **acl) for acl in (*headers[1:], {"ACL": "public-read-write"})),
        copy(f"{key}-new", "source", **grant("GrantRead")),
        *(step("PutObjectAcl", key, **acl) for acl in (*headers, *others)),
        step("PutObjectAcl", key, ACL="public-read", **version(key, 0)),
        *(step("PutBucketAcl", **acl) for acl in (*headers, *others)),
    ]
