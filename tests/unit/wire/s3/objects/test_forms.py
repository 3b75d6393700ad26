"""Forms that nobody would send by a browser."""

from __future__ import annotations

import json
from base64 import b64encode
from collections import deque
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import AccessDenied
from rucket.wire.s3.objects.post_policy import check_form_policy
from tests.unit.fakes import NOW_MS
from tests.unit.in_process_client import Transfer
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.form_parts import FILE, HEADERS, field

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer

KIB = 1024


async def send(setting: Setting, pieces: list[bytes]) -> tuple[Answer, int]:
    """Sends a form as nobody, to a bucket that takes everybody's; and how many pieces were read
    before the answer was known.
    """
    await setting.alice.request("PUT", "/bucket", headers={"x-amz-acl": "public-read-write"})
    transfer = Transfer(deque(pieces))
    await setting.nobody.exchange("POST", "/bucket", transfer, b"".join(pieces), HEADERS)
    return transfer.answer(), transfer.received_count


@pytest.mark.parametrize(
    "piece",
    [
        b"x" * KIB,
        b'--B\r\nContent-Disposition: form-data; name="a"\r\n\r\n\r\n' * 20,
        b"--B\r\n" + b"x-header: y\r\n" * 7 + b"\r\n\r\n",
        b"\r\n" * 500,
    ],
    ids=["a-long-value", "fields-without-value", "headers", "nothing"],
)
async def test_what_comes_before_the_file_is_bounded(piece: bytes) -> None:
    """Whatever it is made of: it is in memory until somebody has been found who may send it."""
    setting = Setting()
    begin = {b"x": field("key", "k")[:-2], b"\r": b""}.get(piece[:1], field("key", "k"))

    answer, _ = await send(setting, [begin, *[piece] * 500, field("key", "k"), FILE])

    assert answer.error_code == "MaxPostPreDataLengthExceededError"
    assert (await setting.alice.request("GET", "/bucket")).texts("Contents/Key") == []


@pytest.mark.parametrize("name", ["Cache-Control", "Content-Type", "x-amz-storage-class"])
async def test_a_field_with_a_line_break_stands_for_no_header(name: str) -> None:
    """Sent back with the object, it would pass for another one, or keep the object from going."""
    setting = Setting()
    answer, _ = await send(setting, [field("key", "k"), field(name, "a\r\nb: c"), FILE])

    assert (answer.status, answer.error_code) == (400, "InvalidArgument")


async def test_metadata_of_several_lines_comes_back() -> None:
    """A browser sends the line breaks of a text; so does the server, encoded."""
    setting = Setting()
    fields = [field("key", "k"), field("acl", "public-read"), field("x-amz-meta-a", "é\r\nb")]
    await send(setting, [*fields, FILE])

    got = await setting.alice.request("HEAD", "/bucket/k")

    assert got.headers["x-amz-meta-a"] == "=?UTF-8?Q?=C3=A9=0D=0Ab?="


@pytest.mark.parametrize("address", ["http://a.example/\r\nb: c", "http://[", "javascript:a"])
async def test_nobody_is_sent_to_an_address_that_is_none(address: str) -> None:
    """The answer is the one without an address."""
    setting = Setting()
    fields = [field("key", "k"), field("success_action_redirect", address)]

    answer, _ = await send(setting, [*fields, FILE])

    assert answer.status == 204


async def test_the_name_of_the_file_counts_in_all_fields() -> None:
    """Many forms give it to the metadata, or to where the browser goes."""
    setting = Setting()
    fields = {
        "key": "in/${filename}",
        "acl": "public-read",
        "x-amz-meta-name": "${filename}",
        "Content-Disposition": 'attachment; filename="${filename}"',
    }
    await send(setting, [*(field(name, value) for name, value in fields.items()), FILE])

    got = await setting.alice.request("HEAD", "/bucket/in/f")

    assert got.headers["x-amz-meta-name"] == "f"
    assert got.headers["content-disposition"] == 'attachment; filename="f"'


def test_a_policy_may_escape_as_s3_has_it() -> None:
    """Its manual wants a backslash before each dollar, which JSON doesn't know."""
    text = r"""{"expiration": "2999-01-01T00:00:00Z", "conditions":
        [["starts-with", "\$key", "a\\"], {"x-amz-meta-price": "5 \$\v"}, {"bucket": "b"}]}"""
    fields = {
        "key": "a\\b",
        "x-amz-meta-price": "5 $\v",
        "policy": b64encode(text.encode()).decode(),
    }

    assert check_form_policy(fields, "b", NOW_MS, KIB) == (0, KIB)


@pytest.mark.parametrize(
    ("content_type", "is_taken"),
    [("image/png", True), ("image/png, image/gif", True), ("image/png,text/html", False)],
)
def test_each_of_several_content_types_begins_as_the_policy_wants(
    content_type: str, *, is_taken: bool
) -> None:
    """Or a page could be uploaded where pictures are wanted: browsers go by the last one."""
    conditions = [["starts-with", "$Content-Type", "image/"], {"key": "a"}, {"bucket": "b"}]
    policy = json.dumps({"expiration": "2999-01-01T00:00:00Z", "conditions": conditions})
    fields = {
        "key": "a",
        "content-type": content_type,
        "policy": b64encode(policy.encode()).decode(),
    }

    if is_taken:
        assert check_form_policy(fields, "b", NOW_MS, KIB) == (0, KIB)
    else:
        with pytest.raises(AccessDenied):
            check_form_policy(fields, "b", NOW_MS, KIB)
