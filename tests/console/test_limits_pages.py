"""The forms for rate limits, account quotas and compression."""

import io
import re
import zipfile

from tests.console.client import text_of
from tests.console.html_forms import Form, address_of
from tests.console.people import allow, new_user, unique


def test_rate_limits_are_not_rounded_and_only_administrators_change_them(
    console, sign_in, iam, bucket
):
    path = f"/buckets/{bucket}/settings/rate-limits"
    assert "enter a whole number" in Form(console, path).error(read_requests_per_s="10m")
    assert "minimum of 1" in Form(console, path).error(read_bytes_per_s="0")
    outdated = Form(console, path)

    Form(console, path).save(read_bytes_per_s="1.5GiB", write_bytes_per_s="1025")

    fields = Form(console, path).fields
    assert (*fields["read_bytes_per_s"], *fields["write_bytes_per_s"]) == ("1536 MiB", "1025")
    assert "has changed" in outdated.error(read_requests_per_s="1")
    assert address_of(console.get("/operations/limits"), bucket) == path
    user = sign_in(*new_user(iam, allow("s3:*")))
    assert (user.get(path).status_code, user.post(path, data={}).status_code) == (403, 403)


def test_a_zip_download_waits_for_a_request_limit(console, s3, bucket):
    names = [f"file-{number:02}" for number in range(20)]
    for name in names:
        s3.put_object(Bucket=bucket, Key=name, Body=b"data")
    Form(console, f"/buckets/{bucket}/settings/rate-limits").save(read_requests_per_s="10")

    archive = console.get(f"/buckets/{bucket}/objects/zip").content

    assert zipfile.ZipFile(io.BytesIO(archive)).namelist() == names


def test_a_bucket_chooses_its_compression_and_returns_to_the_default(console, bucket):
    path = f"/buckets/{bucket}/settings/compression"

    Form(console, path).save(algorithm="zstd", compress_encrypted="on")
    assert Form(console, path).fields["compress_encrypted"] == ["on"]
    Form(console, path).save(algorithm="")

    fields = Form(console, path).fields
    assert (fields["algorithm"], "compress_encrypted" in fields) == ([""], False)


def test_the_limits_of_an_account_and_a_user_are_reached_from_their_pages(console, iam):
    account, user = unique("account"), unique("user")
    Form(console, "/identity/accounts", "/identity/accounts").save(name=account)
    iam.create_user(UserName=user)

    for kind, name, form, fields in (
        ("accounts", account, "quota", {"max_bytes": "3 TiB"}),
        ("accounts", account, "account", {"read_requests_per_s": "4321"}),
        ("users", user, "user", {"read_requests_per_s": "8765"}),
    ):
        page = console.get(f"/identity/{kind}/detail?name={name}")
        (link,) = re.findall(r'href="(/operations/limits/edit[^"]*)"', page.text)
        Form(console, link, f"form={form}").save(**fields)

    listing = text_of(console.get("/operations/limits"))
    assert all(text in listing for text in (account, user, "3 TiB", "4,321", "8,765"))
