"""A request whose body is still arriving does not outlast the permissions of its signer."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
from collections import deque
from typing import TYPE_CHECKING, override

import pytest

from tests.unit.fakes import ROOT
from tests.unit.in_process_client import Client, Transfer
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.iam_client import Iam, document
from tests.unit.wire.user_below import user_below

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.asgi import Message

_TAGS = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
_FORM_TYPE = {"content-type": "multipart/form-data; boundary=B"}
_REQUESTS = {
    "admin": ("POST", "/_admin/v1/users", b'{"name": "latecomer"}'),
    "service key": ("POST", "/_admin/v1/service-keys", b'{"name": "latecomer"}'),
    "bucket setting": ("PUT", "/data?tagging", _TAGS),
    "object setting": ("PUT", "/data/old?tagging", _TAGS),
    "form": ("POST", "/data", b""),
}


class _Interrupted(Transfer):
    """Runs `change` before the last piece of the body arrives."""

    def __init__(self, body: bytes, change: Callable[[], Awaitable[object]]) -> None:
        super().__init__(deque([body[:-10], body[-10:]]))
        self._change = change

    @override
    async def receive(self) -> Message:
        if len(self.pieces) == 1:
            await self._change()
        return await super().receive()


def _form(key_id: str, secret: str) -> bytes:
    terms = {"expiration": "2100-01-01T00:00:00Z", "conditions": [{"bucket": "data"}, {"key": "k"}]}
    policy = base64.b64encode(json.dumps(terms).encode())
    signature = base64.b64encode(hmac.new(secret.encode(), policy, hashlib.sha1).digest())
    fields = {"key": b"k", "AWSAccessKeyId": key_id.encode(), "policy": policy}
    fields |= {"signature": signature, "file": b"x" * 1000}
    part = b'--B\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
    return b"".join(part % (name.encode(), text) for name, text in fields.items()) + b"--B--\r\n"


@pytest.mark.parametrize("kind", _REQUESTS)
@pytest.mark.parametrize("change", ["delete key", "deny", "unrelated"])
async def test_a_change_during_the_body_applies_to_the_request(kind: str, change: str) -> None:
    setting = Setting()
    root = Iam(setting.node.gateway, ROOT.access_key_id, ROOT.secret_access_key)
    await setting.root.request("PUT", "/data")
    await setting.root.request("PUT", "/data/old", b"x")
    user = await user_below(setting, ROOT.name)
    await user.may({"Effect": "Allow", "Action": ["s3:*", "admin:*"], "Resource": "*"})
    client, key = user.client, user.client.user
    assert key is not None
    (method, target, body), headers = _REQUESTS[kind], {}
    if kind == "form":
        client, headers = Client(client.application, None), _FORM_TYPE
        body = _form(key.access_key_id, key.secret_access_key)
    changes = {
        "delete key": lambda: root.DeleteAccessKey(
            UserName="worker", AccessKeyId=key.access_key_id
        ),
        "deny": lambda: root.PutUserPolicy(
            UserName="worker", PolicyName="no", PolicyDocument=document("Deny", "*")
        ),
        "unrelated": lambda: root.CreateUser(UserName="other"),
    }
    transfer = _Interrupted(body, changes[change])
    await client.exchange(method, target, transfer, body, headers)
    response = transfer.answer()
    if change == "unrelated":
        assert response.status < 300, response.body
    else:
        is_retried = change == "deny" and kind.endswith("setting")
        assert response.status == (503 if is_retried else 403), response.body
