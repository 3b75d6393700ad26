"""An application in memory with a clock that tests move, and synchronous clients for it."""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cache
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from rucket.ports.issuers import Issuer, IssuerError
from rucket.service.sessions.credentials import resolve_credentials
from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import ALICE, BOB, ROOT, SETTINGS, Node
from tests.unit.in_process_client import HOST, Answer, Client

if TYPE_CHECKING:
    import asyncio

ISSUER = "https://login.example.com"
READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
FULL_ACCESS = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
HOUR_MS = 3_600_000


def policy(*statements: dict[str, Any]) -> str:
    complete = [{"Effect": "Allow", **statement} for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": complete})


def reading(prefix: str) -> str:
    return policy({"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::data/{prefix}*"})


def members(name: str, *items: dict[str, str] | str) -> dict[str, str]:
    """Encodes a list parameter."""
    return {
        f"{name}.member.{number}.{key}".rstrip("."): value
        for number, item in enumerate(items, 1)
        for key, value in (item if isinstance(item, dict) else {"": item}).items()
    }


@cache
def private_key(name: str) -> Any:
    if name.startswith("rsa"):
        return rsa.generate_private_key(65537, 1024 if name == "rsa-weak" else 2048)
    return ec.generate_private_key(ec.SECP256R1())


def algorithm_of(name: str) -> str:
    return "RS256" if name.startswith("rsa") else "ES256"


@dataclass
class FakeKeySource:
    names: list[str] = field(default_factory=lambda: ["first", "rsa"])
    document: bytes | None = None
    is_down: bool = False
    hangs_until: asyncio.Event | None = None
    fetch_count: int = 0

    async def fetch_key_set(self) -> bytes:
        self.fetch_count += 1
        if self.hangs_until is not None:
            await self.hangs_until.wait()
        if self.is_down:
            raise IssuerError("connection refused")
        keys = []
        for name in self.names:
            algorithm = jwt.get_algorithm_by_name(algorithm_of(name))
            keys += [{**json.loads(algorithm.to_jwk(private_key(name).public_key())), "kid": name}]
        return self.document or json.dumps({"keys": keys}).encode()


@dataclass(frozen=True)
class Result:
    answer: Answer

    def __getitem__(self, name: str) -> str:
        text = self.answer.xml.findtext(f".//{{*}}{name}")
        assert text is not None, self.answer.body
        return text

    def texts(self, name: str) -> list[str]:
        return [each.text or "" for each in self.answer.xml.iterfind(f".//{{*}}{name}")]

    @property
    def code(self) -> str:
        return "ok" if self.answer.status < 300 else self["Code"]


@dataclass(frozen=True)
class Caller:
    store: Store
    key: str = ""
    secret: str = ""
    token: str | None = None
    expires_ms: int = 0

    def request(
        self, method: str, target: str, body: bytes = b"", service: str = "s3", **more: str
    ) -> Result:
        headers = {"host": HOST, **more}
        if self.token is not None:
            headers["x-amz-security-token"] = self.token
        if self.key:
            path, _, query = target.encode().partition(b"?")
            headers |= sign_headers(
                SignedRequest(method, path, query, headers),
                SigningCredentials(self.key, self.secret, service=service),
                self.store.node.clock.now_ms,
                hashlib.sha256(body).hexdigest(),
            )
        client = Client(self.store.application, None)
        return Result(self.store.runner.run(client.request(method, target, body, headers)))

    def call(self, action: str, **parameters: object) -> Result:
        form = urlencode({"Action": action, **parameters}).encode()
        return self.request("POST", "/", form, "sts")

    def do(self, action: str, **parameters: object) -> Result:
        result = self.call(action, **parameters)
        assert result.code == "ok", result.answer.body
        return result

    def session(self, action: str = "AssumeRole", **parameters: object) -> Caller:
        if "RoleArn" in parameters:
            parameters.setdefault("RoleSessionName", "test")
        result = self.do(action, **parameters)
        expires_ms = int(datetime.fromisoformat(result["Expiration"]).timestamp() * 1000)
        keys = result["AccessKeyId"], result["SecretAccessKey"], result["SessionToken"]
        return Caller(self.store, *keys, expires_ms)

    def assume(self, role_arn: str, **parameters: object) -> str:
        return self.call("AssumeRole", RoleArn=role_arn, RoleSessionName="test", **parameters).code

    def get(self, key: str = "a/1") -> str:
        return self.request("GET", f"/data/{key}").code

    def put(self, key: str = "a/1") -> str:
        return self.request("PUT", f"/data/{key}", b"x").code

    def share(self, key: str = "a/1") -> str:
        """Returns the path and the query of a new share link."""
        response = self.request("POST", f"/data/{key}?x-rucket-share").answer
        url = urlsplit(json.loads(response.body)["url"])
        return f"{url.path}?{url.query}"

    @property
    def lifetime_s(self) -> int:
        return self.expires_ms // 1000 - self.store.node.clock.now_ms // 1000


class Store:
    """The root user owns the bucket `data` with the objects `a/1` and `b/1`."""

    def __init__(self, runner: asyncio.Runner) -> None:
        async def create() -> Node:
            return Node()

        self.runner, self.keys = runner, FakeKeySource()
        self.node = runner.run(create())
        self.restart()
        self.root, self.alice, self.bob = (
            Caller(self, user.access_key_id, user.secret_access_key) for user in (ROOT, ALICE, BOB)
        )
        self.nobody = Caller(self)
        self.account = self.root.do("GetCallerIdentity")["Account"]
        self.root.request("PUT", "/data")
        assert [self.root.put("a/1"), self.root.put("b/1")] == ["ok", "ok"]

    def restart(self, issuer: dict[str, Any] | None = None, **settings: Any) -> None:
        """Starts a gateway with empty caches and changed settings."""
        claims = {"account": ROOT.name, "groups_claim": "groups", "policies_claim": "policy"}
        issuers = {ISSUER: Issuer(ISSUER, self.keys, ("rucket", "ci"), **claims | (issuer or {}))}
        self.gateway = self.node.with_settings(replace(SETTINGS, **{"issuers": issuers} | settings))
        self.application = make_app(self.gateway)

    def advance(self, milliseconds: int) -> None:
        self.node.clock.now_ms += milliseconds

    def user(self, name: str, document: str = "", owner: Caller | None = None) -> Caller:
        owner = owner or self.root
        owner.do("CreateUser", UserName=name)
        if document:
            owner.do("PutUserPolicy", UserName=name, PolicyName="own", PolicyDocument=document)
        key = owner.do("CreateAccessKey", UserName=name)
        return Caller(self, key["AccessKeyId"], key["SecretAccessKey"])

    def role(self, name: str, document: str = "", hours: int = 1, **trust: Any) -> str:
        """Creates a role that trusts the account, unless `trust` changes the statement."""
        statement = {"Action": "sts:*", "Principal": {"AWS": self.account}, **trust}
        arn = self.root.do(
            "CreateRole",
            RoleName=name,
            AssumeRolePolicyDocument=policy(statement),
            MaxSessionDuration=hours * 3600,
        )["Arn"]
        if document:
            self.root.do("PutRolePolicy", RoleName=name, PolicyName="own", PolicyDocument=document)
        return arn

    def group(self, name: str, document: str) -> None:
        self.root.do("CreateGroup", GroupName=name)
        self.root.do("PutGroupPolicy", GroupName=name, PolicyName="own", PolicyDocument=document)

    def claims(self, **claims: Any) -> dict[str, Any]:
        now_s = self.node.clock.now_ms // 1000
        usual = {"iss": ISSUER, "sub": "ada", "aud": "rucket", "iat": now_s, "exp": now_s + 300}
        merged = {**usual, "policy": "AmazonS3ReadOnlyAccess", **claims}
        return {name: value for name, value in merged.items() if value is not None}

    def id_token(self, key: str = "first", kid: str = "", **claims: Any) -> str:
        payload, headers = json.dumps(self.claims(**claims)).encode(), {"kid": kid or key}
        return jwt.PyJWS().encode(
            payload, jwt.Key.load(private_key(key), algorithm_of(key)), headers=headers
        )

    def exchange(self, token: str, **parameters: object) -> str:
        action = "AssumeRoleWithWebIdentity"
        return self.nobody.call(action, WebIdentityToken=token, **parameters).code

    def sign_in(self, token: str, **parameters: object) -> Caller:
        action = "AssumeRoleWithWebIdentity"
        return self.nobody.session(action, WebIdentityToken=token, **parameters)

    def revoke(self, caller: Caller | None = None, **selection: str) -> int:
        body = json.dumps(selection).encode()
        return (
            (caller or self.root).request("POST", "/_admin/v1/sessions/revoke", body).answer.status
        )


def has_admin_access(caller: Caller) -> bool:
    return caller.request("GET", "/_admin/v1/users").answer.status == 200


def service_key_caller(owner: Caller, **fields: Any) -> Caller:
    response = owner.request("POST", "/_admin/v1/service-keys", json.dumps(fields).encode())
    key = json.loads(response.answer.body)
    return Caller(owner.store, key["access_key_id"], key["secret_access_key"])


def requester_of(caller: Caller) -> Any:
    gateway = caller.store.gateway
    return resolve_credentials(gateway, caller.key, caller.token, gateway.clock.wall_ms()).requester
