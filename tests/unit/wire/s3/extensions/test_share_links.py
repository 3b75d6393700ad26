from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pytest

from rucket.service.sessions.key_rotation import ROTATION_INTERVAL_MS, SessionKeys
from rucket.service.sessions.link_records import SHARE_LINK
from tests.unit.in_process_client import Client
from tests.unit.service.sessions.store import HOUR_MS, ISSUER, Result, reading
from tests.unit.wire.s3.extensions.requests import AWKWARD_KEYS, call, path_of, put, set_versioning

if TYPE_CHECKING:
    from tests.unit.service.sessions.store import Caller, Store

_WEEK_S = 7 * 24 * 3600


def _share(caller: Caller, key: str = "a/1", seconds: int = _WEEK_S, **query: str) -> Any:
    return call(caller, "POST", f"{path_of(key)}?x-rucket-share", expires=str(seconds), **query)


def _open(store: Store, url: str, method: str = "GET") -> Result:
    parts, client = urlsplit(url), Client(store.application, None)
    request = client.request(method, f"{parts.path}?{parts.query}", b"", {"host": parts.netloc})
    return Result(store.runner.run(request))


@pytest.mark.parametrize("kind", ["key", "sign-in", "oidc"])
def test_a_link_outlasts_the_session_and_ends_on_time(store: Store, kind: str) -> None:
    store.restart({"console_audience": "rucket"})
    caller = store.user("ann", reading("a/"))
    if kind != "key":
        is_oidc = kind == "oidc"
        caller = store.sign_in(store.id_token()) if is_oidc else caller.session("GetSignInToken")
    url = _share(caller)["url"]
    if kind != "key":
        store.revoke(access_key_id=caller.key)

    store.advance(_WEEK_S * 1000 - 1000)
    assert _open(store, url).answer.body == b"x"
    store.advance(1000)
    assert _open(store, url).code == "ExpiredToken"


def test_a_link_survives_the_rotation_of_session_keys(store: Store) -> None:
    _share(store.root)
    store.advance(ROTATION_INTERVAL_MS - 1000)
    url = _share(store.root)["url"]
    for milliseconds in (2000, 6 * 24 * HOUR_MS):
        store.advance(milliseconds)
        store.runner.run(SessionKeys(store.gateway).maintain())
    assert _open(store, url).code == "ok"


def test_a_delegated_session_cannot_create_a_link_that_outlasts_it(store: Store) -> None:
    store.restart({"console_audience": "rucket"})
    role = store.role("reader", reading(""))
    user = store.user("ann", '{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}')
    for session in (
        user.session("GetSessionToken"),
        user.session(Policy=reading("a/")),
        user.session(RoleArn=role),
        store.sign_in(store.id_token(), Policy=reading("a/")),
        store.sign_in(store.id_token(aud="ci")),
    ):
        assert _share(session) == "InvalidArgument"
        url = _share(session, seconds=60)["url"]
        assert _open(store, url).code == "ok"
        store.revoke(access_key_id=session.key)
        assert _open(store, url).code == "InvalidToken"


@pytest.mark.parametrize("change", ["key", "policy", "link", "subject"])
def test_a_link_ends_with_its_creators_access(store: Store, change: str) -> None:
    store.restart({"console_audience": "rucket"})
    user = store.user("ann", reading("a/"))
    link = _share(store.sign_in(store.id_token()) if change == "subject" else user)
    if change == "key":
        store.root.do("DeleteAccessKey", UserName="ann", AccessKeyId=user.key)
    elif change == "policy":
        store.root.do("DeleteUserPolicy", UserName="ann", PolicyName="own")
    elif change == "link":
        store.revoke(access_key_id=link["access_key_id"])
    else:
        store.revoke(issuer=ISSUER, subject="ada")
    assert _open(store, link["url"]).code in {"AccessDenied", "InvalidToken"}


def test_a_link_allows_only_downloading_its_version(store: Store) -> None:
    set_versioning(store)
    first, second = put(store, "a/1", b"first"), put(store, "a/1", b"second")
    url = _share(store.root, versionId=first)["url"]

    answer = _open(store, url).answer

    assert (answer.body, answer.headers["content-disposition"]) == (b"first", "attachment")
    for other in (url.replace(first, second), url.replace("/a/1", "/b/1"), f"{url}&acl"):
        assert _open(store, other).code == "SignatureDoesNotMatch"
    assert _open(store, url, "DELETE").code == "SignatureDoesNotMatch"


def test_a_link_needs_permission_an_object_and_a_valid_duration(store: Store) -> None:
    assert _share(store.user("ann", reading("a/")), "b/1") == "AccessDenied"
    assert _share(store.nobody) == _share(store.bob) == "AccessDenied"
    assert _share(store.root, "missing") == "NoSuchKey"
    assert _share(store.root, seconds=0) == "InvalidArgument"
    assert _share(store.root, seconds=_WEEK_S + 1) == "InvalidArgument"


def test_links_to_awkward_keys_use_the_public_address(store: Store) -> None:
    store.restart(public_url="https://s3.example.com:443")
    for key in AWKWARD_KEYS:
        put(store, key, key.encode())
        url = _share(store.root, key)["url"]
        assert url.startswith("https://s3.example.com/data/")
        assert {"", ".."}.isdisjoint(urlsplit(url).path.split("/")[1:])
        assert _open(store, url).answer.body == key.encode()


def _links(caller: Caller) -> list[str]:
    return [link["id"] for link in call(caller, "GET", "/?x-rucket-share")["links"]]


def test_only_its_creator_lists_and_withdraws_a_link(store: Store) -> None:
    ann, bob = (store.user(name, reading("a/")) for name in ("ann", "bob"))
    first, second = _share(ann.session("GetSignInToken"), seconds=60), _share(ann)
    narrowed = ann.session("AssumeRole", Policy=reading("b/"), RoleSessionName="job")

    assert _links(ann.session("GetSignInToken")) == _links(ann) == [first["id"], second["id"]]
    for other in (bob, narrowed):
        assert _links(other) == []
        assert call(other, "DELETE", "/?x-rucket-share", id=first["id"]) == "InvalidArgument"
    assert _open(store, first["url"]).code == "ok"

    call(ann, "DELETE", "/?x-rucket-share", id=first["id"])
    assert _links(ann) == [second["id"]]
    assert [_open(store, each["url"]).code == "ok" for each in (first, second)] == [False, True]


def test_the_record_of_an_expired_link_is_hidden_and_then_deleted(store: Store) -> None:
    _share(store.root, seconds=60)
    store.advance(61_000)
    assert _links(store.root) == []

    _share(store.root)

    assert len(store.gateway.index.read(lambda snapshot: SHARE_LINK.names(snapshot, 9))) == 1
