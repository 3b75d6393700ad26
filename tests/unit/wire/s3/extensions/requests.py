"""Requests to Rucket's own operations, for the bucket `data` of a `Store`."""

from __future__ import annotations

import base64
import hashlib
import json
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from tests.unit.in_process_client import Client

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
