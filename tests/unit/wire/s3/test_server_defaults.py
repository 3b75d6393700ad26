"""The server-wide CORS default, and requests for other regions."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rucket.service.context import ApiBehavior
from rucket.wire.app import make_app
from rucket.wire.sigv4.signature import MalformedAuthFieldError, parse_credential
from tests.unit.fakes import ALICE, SETTINGS
from tests.unit.in_process_client import Client
from tests.unit.wire.app_setting import Setting

_ORIGIN = "https://app.example.com"
_ALLOWED = "access-control-allow-origin"
_RULES = (
    b"<CORSConfiguration><CORSRule><AllowedOrigin>https://other.example.org</AllowedOrigin>"
    b"<AllowedMethod>PUT</AllowedMethod></CORSRule></CORSConfiguration>"
)


async def test_the_default_origins_apply_until_a_bucket_has_its_own_rules() -> None:
    setting = Setting()
    settings = replace(SETTINGS, cors_origins=("https://*.example.com",))
    browser = Client(make_app(setting.node.with_settings(settings)), None)

    async def preflight(client: Client, origin: str) -> tuple[int, str | None]:
        headers = {
            "origin": origin,
            "access-control-request-method": "PUT",
            "access-control-request-headers": "content-type",
        }
        response = await client.request("OPTIONS", "/photos/key", headers=headers)
        return response.status, response.headers.get(_ALLOWED)

    await setting.alice.request("PUT", "/photos")
    assert await preflight(browser, _ORIGIN) == (204, _ORIGIN)
    assert await preflight(browser, "https://example.com.evil.test") == (403, None)
    assert await preflight(setting.nobody, _ORIGIN) == (403, None)
    denied = await browser.request("GET", "/photos", headers={"origin": _ORIGIN})
    assert (denied.status, denied.headers[_ALLOWED]) == (403, _ORIGIN)
    assert "ETag" in denied.headers["access-control-expose-headers"]

    await setting.alice.request("PUT", "/photos?cors", body=_RULES)
    assert await preflight(browser, _ORIGIN) == (403, None)


@pytest.mark.parametrize(
    ("method", "target", "is_exposed"),
    [
        ("GET", "/", True),
        ("POST", "/?Action=GetCallerIdentity", True),
        ("POST", "/?Action=ListUsers", False),
        ("GET", "/_admin/v1/users", False),
        ("OPTIONS", "/_admin/v1/users", False),
        ("GET", "/minio/admin/v3/info", False),
        ("OPTIONS", "/minio/admin/v3/info", False),
    ],
)
async def test_the_default_origins_do_not_apply_to_administration(
    method: str, target: str, *, is_exposed: bool
) -> None:
    setting = Setting()
    gateway = setting.node.with_settings(replace(SETTINGS, cors_origins=("*",)))
    headers = {"origin": _ORIGIN, "access-control-request-method": "GET"}
    response = await Client(make_app(gateway), ALICE).request(method, target, headers=headers)
    assert (_ALLOWED in response.headers) == is_exposed


async def test_any_region_is_accepted_only_on_request() -> None:
    credential = "key/20260101/eu-west-1/s3/aws4_request"
    assert parse_credential(credential, "us-east-1 *").region == "eu-west-1"
    with pytest.raises(MalformedAuthFieldError):
        parse_credential(credential, "us-east-1")

    setting = Setting()
    gateway = setting.node.with_settings(replace(SETTINGS, api=ApiBehavior(any_region=True)))
    body = (
        b"<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint>"
        b"</CreateBucketConfiguration>"
    )
    assert (await setting.alice.request("PUT", "/photos", body=body)).status == 400
    lenient = Client(make_app(gateway), ALICE)
    assert (await lenient.request("PUT", "/photos", body=body)).status == 200


@pytest.mark.parametrize(
    "element", ["<Bucket><Type>Directory</Type></Bucket>", "<Location><Name>az1</Name></Location>"]
)
async def test_directory_buckets_are_refused(element: str) -> None:
    setting = Setting()
    body = f"<CreateBucketConfiguration>{element}</CreateBucketConfiguration>".encode()
    assert (await setting.alice.request("PUT", "/photos", body=body)).status == 501
    assert (await setting.alice.request("HEAD", "/photos")).status == 404
