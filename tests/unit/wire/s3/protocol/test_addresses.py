"""The addresses that answers name."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from rucket.service.context import HostNames
from rucket.wire.app import make_app
from tests.unit.fakes import SETTINGS, Node
from tests.unit.in_process_client import Client

PUBLIC = "https://s3.example.com"
UNTRUSTED = {"x-forwarded-proto": "https"}


def locations(
    host: str, bucket_path: str, headers: dict[str, str], public_url: str = ""
) -> tuple[str, str]:
    """The addresses of a new bucket, and of an object uploaded in parts."""

    async def body() -> tuple[str, str]:
        settings = replace(
            SETTINGS, host_names=HostNames(domains=("s3.example.com",)), public_url=public_url
        )
        client = Client(make_app(Node(settings).gateway))
        all_headers = {"host": host, **headers}
        made = await client.request("PUT", bucket_path or "/", headers=all_headers)
        target = f"{bucket_path}/a%20b/c%2Bd"
        started = await client.request("POST", f"{target}?uploads", headers=all_headers)
        upload = f"{target}?uploadId={started.texts('UploadId')[0]}"
        part = await client.request("PUT", f"{upload}&partNumber=1", b"x", all_headers)
        document = (
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber>"
            f"<ETag>{part.headers['etag']}</ETag></Part></CompleteMultipartUpload>"
        )
        done = await client.request("POST", upload, document.encode(), all_headers)
        return made.headers["location"], done.texts("Location")[0]

    return asyncio.run(body())


@pytest.mark.parametrize(
    ("host", "bucket_path", "headers", "public_url", "bucket_at", "object_below"),
    [
        ("10.0.0.1:9000", "/photos", {}, "", "/photos", "http://10.0.0.1:9000/photos"),
        ("photos.s3.example.com", "", {}, "", "http://photos.s3.example.com/", None),
        ("photos.s3.example.com", "", UNTRUSTED, "", "http://photos.s3.example.com/", None),
        ("photos.s3.example.com", "", {}, PUBLIC, "https://photos.s3.example.com/", None),
        ("s3.example.com", "/photos", {}, PUBLIC, "/photos", "https://s3.example.com/photos"),
        ("10.0.0.1:9000", "/photos", {}, PUBLIC, "/photos", "http://10.0.0.1:9000/photos"),
        (
            "10.0.0.1:9000",
            "/photos",
            {"x-forwarded-proto": "javascript"},
            "",
            "/photos",
            "http://10.0.0.1:9000/photos",
        ),
    ],
)
def test_an_address_is_the_one_that_its_client_uses(
    host: str,
    bucket_path: str,
    headers: dict[str, str],
    public_url: str,
    bucket_at: str,
    object_below: str | None,
) -> None:
    """In either style, and through a proxy that ends TLS."""
    of_bucket, of_object = locations(host, bucket_path, headers, public_url)

    assert of_bucket == bucket_at
    assert of_object == f"{object_below or bucket_at.removesuffix('/')}/a%20b/c%2Bd"
