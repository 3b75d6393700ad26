"""Requests to Rucket's own operations, for the bucket `data` of a `Store`."""

from __future__ import annotations

import base64
import hashlib
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.observe.metrics.job_metrics import LifecycleMetrics
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.state.rows import find_bucket, find_object_with_content
from rucket.wire.app import make_app
from tests.unit.in_process_client import Client
from tests.unit.service.encryption.keys import ring
from tests.unit.service.sessions.store import policy

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer
    from tests.unit.service.sessions.store import Caller, Store

AWKWARD_KEYS = [
    *("a/../b", "a//b", "/lead", "100%", "%2F", "a#b?c=d", "a+b c", "two\nlines"),
    *("<script>\"'&", "größe/日本語 😀", "*", "${aws:username}"),
]


def path_of(key: str) -> str:
    return f"/data/{quote(key)}"


def send(
    store: Store, method: str, target: str, body: bytes = b"", headers: dict[str, str] | None = None
) -> Answer:
    """Sends a request as the root user, and checks that it succeeds."""
    digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
    headers = {**({"content-md5": digest} if body else {}), **(headers or {})}
    client = Client(store.application, now_ms=store.node.clock.now_ms)
    answer = store.runner.run(client.request(method, target, body, headers))
    assert answer.status < 300, answer.body
    return answer


def call(caller: Caller, method: str, target: str, body: object = None, **query: str) -> Any:
    """Returns the JSON response, or the error code."""
    names = {name.replace("_", "-"): value for name, value in query.items()}
    document = b"" if body is None else json.dumps(body).encode()
    result = caller.request(method, f"{target}&{urlencode(names)}".rstrip("&"), document)
    return json.loads(result.answer.body) if result.code == "ok" else result.code


def set_versioning(store: Store, status: str = "Enabled") -> None:
    document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
    send(store, "PUT", "/data?versioning", document.encode())


def enable_object_lock(store: Store) -> None:
    set_versioning(store)
    enabled = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    document = f"<ObjectLockConfiguration>{enabled}</ObjectLockConfiguration>"
    send(store, "PUT", "/data?object-lock", document.encode())


def put(store: Store, key: str, body: bytes = b"x", headers: dict[str, str] | None = None) -> str:
    """Stores an object and returns its version ID."""
    return send(store, "PUT", path_of(key), body, headers).headers.get("x-amz-version-id", "null")


def write_before_next_commit(store: Store, key: str, headers: dict[str, str]) -> None:
    """Makes a PUT with the same data win the race against the next commit."""
    commits: Any = store.node.commits
    commit = commits.commit

    async def overtaken(command: Any) -> Any:
        commits.commit = commit
        client = Client(store.application, now_ms=store.node.clock.now_ms)
        assert (await client.request("PUT", path_of(key), b"x", headers)).status == 200
        return await commit(command)

    commits.commit = overtaken


def upload_huge_object(store: Store, key: str) -> None:
    """Stores an object of more than 5 GiB, whose parts all share one blob."""
    put(store, "part", bytes(32 * 1024**2))
    upload_id = send(store, "POST", f"{path_of(key)}?uploads").xml.findtext("UploadId")
    target, parts = f"{path_of(key)}?uploadId={upload_id}", ""
    for number in range(1, 162):
        source = {"x-amz-copy-source": "/data/part"}
        etag = send(store, "PUT", f"{target}&partNumber={number}", b"", source).xml.findtext("ETag")
        parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
    send(
        store,
        "POST",
        target,
        f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode(),
    )


def stored_content(store: Store, key: str) -> Any:
    """Returns an object's size and the blob ranges that it references."""
    with store.gateway.index.snapshot() as snapshot:
        bucket_id = find_bucket(snapshot, "data").bucket_id
        metadata, content = find_object_with_content(snapshot, bucket_id, key)
    return metadata.size_bytes, content


def contents(store: Store) -> dict[str, bytes]:
    keys = send(store, "GET", "/data?list-type=2").texts("Contents/Key")
    return {key: send(store, "GET", path_of(key)).body for key in keys}


def enable_encryption(store: Store) -> None:
    store.application = make_app(replace(store.gateway, encryption=ObjectEncryption(ring(1))))


def user_without(store: Store, action: str, keys: str) -> Caller:
    denial = {"Effect": "Deny", "Action": action, "Resource": f"arn:aws:s3:::data/{keys}"}
    return store.user("limited", policy({"Action": "s3:*", "Resource": "*"}, denial))


def upload_in_parts(store: Store, headers: dict[str, str]) -> str:
    upload_id = send(store, "POST", "/data/a/1?uploads", headers=headers).xml.findtext("UploadId")
    target = f"/data/a/1?uploadId={upload_id}"
    etag = send(store, "PUT", f"{target}&partNumber=1", b"data" * 5000).headers["etag"]
    part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
    document = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
    return send(store, "POST", target, document).headers.get("x-amz-version-id", "null")


def set_lifecycle_rule(store: Store, prefix: str, action: str) -> None:
    rule = f"<Status>Enabled</Status><Filter><Prefix>{prefix}</Prefix></Filter>{action}"
    document = f"<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>"
    send(store, "PUT", "/data?lifecycle", document.encode())


def apply_lifecycle(store: Store) -> None:
    store.runner.run(LifecyclePass(store.gateway, LifecycleMetrics()).run())
