"""Signs in with the published token and protocol shapes of common identity providers.

The providers are imitated in memory. Each row names its sources, and all values are invented.
"""

import base64
import hashlib
import json
from dataclasses import dataclass, replace
from urllib.parse import parse_qsl

import pytest

from rucket.cli.login.cache import LoginOptions
from rucket.cli.login.flow import LoginFlow
from rucket.config.tables.oidc import IssuerSettings
from rucket.net.services.authorization_codes import AuthorizationCodeClient
from rucket.net.services.issuer_client import IssuerClient
from tests.unit.fakes import ROOT
from tests.unit.service.sessions.store import Caller, members, policy, reading

ENDPOINT = "https://s3.example.com"
GUID = "0b7e6f52-31c4-4d7a-9e58-6a1f2c3d4e5f"
BASIC, POST = "client_secret_basic", "client_secret_post"


@dataclass(frozen=True)
class Provider:
    """A provider's shape. `session_name` is empty if the provider has no interactive sign-in."""

    url: str
    claims: dict
    session_name: str = ""
    trusted_claim: str = "sub"
    scopes: str = "openid profile email offline_access"
    advertises_pkce: bool = True
    requires_pkce: bool = False
    device_methods: tuple = (BASIC, POST)
    code_methods: tuple = (BASIC, POST)
    link_field: str = "verification_uri"
    pending_status: int = 400


PROVIDERS = {
    # Keycloak's group membership mapper, and "Device Authorization Grant with PKCE" in its tracker.
    "Keycloak": Provider(
        "https://id.example.com/realms/acme",
        {"sub": GUID, "typ": "ID", "preferred_username": "josé", "groups": ["/eng/data"]},
        "jose-",
        requires_pkce=True,
    ),
    # Microsoft's sample tokens, and "Configure group claims for applications".
    "Entra ID v1": Provider(
        f"https://sts.windows.net/{GUID}/",
        {"sub": "k_9-Qz", "ver": "1.0", "unique_name": "a@example.com", "groups": ["Domain Users"]},
    ),
    "Entra ID v2": Provider(
        f"https://login.microsoftonline.com/{GUID}/v2.0",
        {
            "sub": "k_9-Qz",
            "tid": GUID,
            "preferred_username": "o'neil@example.com",
            "groups": [GUID],
        },
        "o-neil@example.com-",
        trusted_claim="tid",
        advertises_pkce=False,
    ),
    # Okta's OpenID Connect reference, and its error "Cannot supply multiple client credentials".
    "Okta": Provider(
        "https://acme.okta.com/oauth2/default",
        {"sub": "00u1a2b3", "ver": 1, "amr": ["pwd"], "groups": ["Domain Users", "Everyone"]},
        "00u1a2b3",
        device_methods=(BASIC,),
        code_methods=(BASIC,),
    ),
    # Google's OpenID Connect reference and its guide for limited-input devices.
    "Google": Provider(
        "https://accounts.google.com",
        {"sub": "1" * 21, "hd": "example.com", "email": "ada@example.com", "email_verified": True},
        "ada@example.com",
        trusted_claim="hd",
        scopes="openid email profile",
        device_methods=(POST,),
        link_field="verification_url",
        pending_status=428,
    ),
    # authentik's providers/oauth2/views/provider.py, and published tokens.
    "authentik": Provider(
        "https://id.example.com/application/o/rucket/",
        {"sub": "9c" * 32, "preferred_username": "Zoë Smith", "groups": ["authentik Admins"]},
        "Zoe-Smith-",
    ),
    # Dex's server/deviceflowhandlers.go, and configurations of its GitHub connector.
    "Dex": Provider(
        "https://id.example.com/dex",
        {"sub": "CgIxMhIGZ2l0aHVi", "email": "ada@example.com", "groups": ["org:team"]},
        "ada@example.com",
        scopes="openid email groups profile offline_access",
        device_methods=(POST,),
        pending_status=401,
    ),
    # The example token in GitHub's OpenID Connect documentation.
    "GitHub Actions": Provider(
        "https://token.actions.githubusercontent.com",
        {"sub": "repo:acme/site:environment:prod", "repository_owner_id": "7", "head_ref": ""},
    ),
    # A projected service account token. On AKS, the issuer ends in a slash.
    "Kubernetes": Provider(
        f"https://cluster.example.com/{GUID}/",
        {
            "sub": "system:serviceaccount:ci:job",
            "aud": ["rucket"],
            "kubernetes.io": {"namespace": "ci", "serviceaccount": {"name": "job", "uid": GUID}},
        },
    ),
}
INTERACTIVE = [name for name, each in PROVIDERS.items() if each.session_name]
WITH_GROUPS = [name for name, each in PROVIDERS.items() if "groups" in each.claims]


class FakeIssuer:
    """Responds to all requests of `IssuerClient`, and passes STS requests to the store."""

    def __init__(self, store, provider):
        self.store, self.provider = store, provider
        self.name = provider.url.removeprefix("https://")
        self.key_set = json.loads(store.runner.run(store.keys.fetch_key_set()))
        self.device_request, self.is_pending = {}, True

    def token(self, **changes):
        claims = self.provider.claims | changes
        return self.store.id_token("rsa", iss=self.provider.url, policy=None, **claims)

    def create_role(self, spell=str):
        arn = self.store.root.do(
            "CreateOpenIDConnectProvider",
            Url=self.provider.url,
            **members("ClientIDList", "rucket"),
        )["OpenIDConnectProviderArn"]
        claim = self.provider.trusted_claim
        key, value = f"{spell(self.name)}:{claim}", self.provider.claims[claim]
        condition = {"StringEquals": {key: value, "aws:FederatedProvider": spell(arn)}}
        denied = {f"{spell(self.name)}:aud": "rucket", "aws:FederatedProvider": spell(arn)}
        document = policy(
            {"Action": "s3:*", "Resource": "*"},
            {
                "Effect": "Deny",
                "Action": "s3:Put*",
                "Resource": "*",
                "Condition": {"StringEquals": denied},
            },
        )
        return self.store.role(
            "job", document, Principal={"Federated": spell(arn)}, Condition=condition
        )

    def respond(self, method, url, headers, body):
        if url == ENDPOINT:
            response = self.store.nobody.request(method, "/", body).answer
            return response.status, response.body
        if method == "GET":
            return 200, json.dumps(self._documents()[url]).encode()
        status, document = self._post(dict(parse_qsl(body.decode())), headers.get("authorization"))
        return status, json.dumps(document).encode()

    def _documents(self):
        base = self.provider.url.rstrip("/")
        discovery = {
            "issuer": self.provider.url,
            "jwks_uri": f"{base}/keys",
            "token_endpoint": f"{base}/token",
            "device_authorization_endpoint": f"{base}/device",
            "scopes_supported": self.provider.scopes.split(),
            "token_endpoint_auth_methods_supported": [POST, BASIC],
        }
        if self.provider.advertises_pkce:
            discovery["code_challenge_methods_supported"] = ["plain", "S256"]
        return {f"{base}/.well-known/openid-configuration": discovery, f"{base}/keys": self.key_set}

    def _post(self, form, authorization):
        provider, is_code = self.provider, "code" in form
        method = {
            (f"Basic {base64.b64encode(b'rucket:secret').decode()}", None, None): BASIC,
            (None, "rucket", "secret"): POST,
        }.get((authorization, form.get("client_id"), form.get("client_secret")))
        if method not in (provider.code_methods if is_code else provider.device_methods):
            return 401, {"error": "invalid_client"}
        if "scope" in form:
            self.device_request = form
            return 200, {"device_code": "d", "user_code": "CODE", provider.link_field: provider.url}
        if not is_code and self.is_pending:
            self.is_pending = False
            return provider.pending_status, {"error": "authorization_pending"}
        if not is_code and provider.requires_pkce:
            digest = hashlib.sha256(form["code_verifier"].encode()).digest()
            assert base64.urlsafe_b64decode(self.device_request["code_challenge"] + "=") == digest
            assert self.device_request["code_challenge_method"] == "S256"
        return 200, {"id_token": self.token()}


@pytest.fixture
def issuer(name, store, monkeypatch):
    provider = PROVIDERS[name]
    fake = FakeIssuer(store, provider)
    monkeypatch.setattr(IssuerClient, "_request", fake.respond)
    settings = IssuerSettings(
        url=provider.url,
        audiences=["rucket"],
        account=ROOT.name,
        groups_claim="groups",
        group_map={value: ["staff"] for value in provider.claims.get("groups", [])[:1]},
        timeout_s=60,
    )
    store.restart(issuers={provider.url: settings.to_issuer()})
    return fake


@pytest.mark.thorough
@pytest.mark.parametrize("name", PROVIDERS)
@pytest.mark.parametrize("spell", [str, lambda text: text.rstrip("/")], ids=["exact", "no slash"])
def test_conditions_on_the_providers_claims_allow_and_deny(store, issuer, spell):
    role = {"RoleArn": issuer.create_role(spell), "RoleSessionName": "test"}

    session = store.sign_in(issuer.token(), **role)

    assert [session.get(), session.put()] == ["ok", "AccessDenied"]
    stranger = issuer.token(**{issuer.provider.trusted_claim: "other"})
    assert store.exchange(stranger, **role) == "AccessDenied"


@pytest.mark.thorough
@pytest.mark.parametrize("name", WITH_GROUPS)
def test_the_providers_groups_map_to_iam_groups(store, issuer):
    store.group("staff", reading("a/"))

    session = store.sign_in(issuer.token())

    assert [session.get("a/1"), session.get("b/1")] == ["ok", "AccessDenied"]


@pytest.mark.thorough
@pytest.mark.parametrize("name", INTERACTIVE)
def test_login_assumes_a_role_through_the_device_flow(store, issuer, tmp_path):
    provider, secret = issuer.provider, tmp_path / "secret"
    secret.write_text("secret")
    options = LoginOptions(
        provider.url, "rucket", ENDPOINT, issuer.create_role(), client_secret_file=str(secret)
    )
    flow = LoginFlow(options, store.node.clock, lambda seconds: store.advance(seconds * 1000))

    found = flow.exchange(flow.sign_in(lambda *_: None).id_token)

    assert f"assumed-role/job/{provider.session_name}" in found.arn
    assert set(issuer.device_request["scope"].split()) == set(provider.scopes.split())
    session = Caller(store, found.access_key_id, found.secret_access_key, found.session_token)
    assert session.get() == "ok"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "method"), [*((each, "auto") for each in INTERACTIVE), ("Okta", POST)]
)
def test_the_console_redeems_a_code_with_one_set_of_credentials(store, issuer, method):
    if method != "auto":
        issuer.provider = replace(issuer.provider, code_methods=(method,))
    client = AuthorizationCodeClient(
        IssuerClient(issuer.provider.url, None, 60),
        store.node.clock,
        "rucket",
        lambda: "secret",
        method,
    )

    assert store.runner.run(client.redeem({"code": "c"})) == issuer.token()
