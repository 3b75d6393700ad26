"""Users with narrow permissions find their data, and are offered only what works."""

import re

import pytest

from tests.console.client import ConsoleClient, text_of
from tests.console.people import allow, home_folder, new_user, unique
from tests.console.servers import client_of, console_url, running_server


def _sidebar(response):
    menu = re.search(r'(?s)<nav aria-label="Main">.*?</nav>', response.text)[0]
    return re.findall(r'href="([^"]+)"', menu)


def test_a_user_lands_in_the_only_prefix_even_outside_the_admin_networks(tmp_path):
    with running_server(tmp_path, {"server": {"admin_networks": ["192.0.2.0/24"]}}) as server:
        client_of(server, "s3").create_bucket(Bucket="team")
        iam = client_of(server, "iam")
        for name, parents in (("alma", ()), ("bert", ("", "home/"))):
            key = new_user(iam, *home_folder("team", *parents), name=name)
            with ConsoleClient(console_url(server)) as user:
                start = user.sign_in(*key).get("/")

                assert (start.status_code, start.url.params["prefix"]) == (200, f"home/{name}/")
                assert _sidebar(start) == ["/buckets", "/share-links"]
                assert f"team/home/{name}/" in text_of(user.get("/buckets"))


def test_every_way_into_the_bucket_ends_in_the_users_folder(sign_in, iam, s3, bucket):
    name, base = unique("user"), f"/buckets/{bucket}/objects"
    user = sign_in(*new_user(iam, *home_folder(bucket), name=name))
    s3.put_object(Bucket=bucket, Key=f"home/{name}/notes.txt")

    for response in (
        user.get(base),
        user.get(f"{base}?prefix=home/{name}"),
        user.post("/open-bucket", data={"name": f"s3://{bucket}/home/{name}"}),
    ):
        assert "notes.txt" in text_of(response)
        assert not re.search("/settings|/rewind|/empty|deleted=1", response.text)
    assert user.get(f"{base}?prefix=home/other/").status_code == 403
    assert 'data-open="new-bucket"' not in user.get("/buckets").text
    for panel in ("details", "versions"):
        response = user.get(f"{base}/{panel}?key=home/{name}/notes.txt")
        assert "do not have permission to see" in response.text
        assert "AccessDenied" not in text_of(response)


def test_a_denied_prefix_is_not_offered_and_a_write_only_prefix_is(sign_in, iam, bucket):
    inbox, closed = (
        allow("s3:PutObject", f"arn:aws:s3:::{bucket}/{n}/*") for n in ("in", "closed")
    )
    user = sign_in(*new_user(iam, inbox, closed, {**closed, "Effect": "Deny"}))

    assert f"{bucket}/closed/" not in user.get("/buckets").text
    assert f"Upload to {bucket}/in/" in text_of(user.get(f"/buckets/{bucket}/objects"))


@pytest.mark.parametrize(
    ("action", "entries"),
    [
        ("s3:*", []),
        ("iam:ListRoles", ["/identity/roles"]),
        ("admin:ListProblems", ["/operations/problems"]),
    ],
)
def test_the_sidebar_follows_the_permissions(sign_in, iam, action, entries):
    user = sign_in(*new_user(iam, allow(action)))

    assert {*_sidebar(user.get("/buckets"))} == {
        "/buckets",
        "/share-links",
        "/identity/service-keys",
        *entries,
    }


def test_the_settings_open_at_the_first_permitted_page(sign_in, iam, bucket):
    user = sign_in(*new_user(iam, allow("s3:GetBucketCORS")))

    response = user.get(f"/buckets/{bucket}/settings")

    assert set(re.findall(r"/settings/([a-z-]+)", response.text)) == {"cors"}


def _buttons(response):
    buttons = re.findall(r"(?s)<button.*?</button>", response.text)
    return {re.sub(r"<[^>]*>", "", button).strip() for button in buttons}


def test_a_reader_is_offered_no_changes(sign_in, iam, s3):
    bucket = unique("locked")
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    for key in ("a", "a", "gone", "folder/b"):
        s3.put_object(Bucket=bucket, Key=key)
    s3.delete_object(Bucket=bucket, Key="gone")
    reader = sign_in(*new_user(iam, allow(["s3:Get*", "s3:List*"])))
    writer = sign_in(*new_user(iam, allow("s3:*")))

    for path, changes in {
        "?deleted=1": {"Rename", "Move", "Delete selected", "Undelete selected"},
        "?prefix=empty/": {"Choose files", "Choose a folder"},
        "/details?key=a": {"Rename", "Move", "Delete", "Edit", "Place hold"},
        "/versions?key=a": {"Restore", "Delete permanently"},
        "/versions?key=gone": {"Undelete"},
    }.items():
        url, is_panel = f"/buckets/{bucket}/objects{path}", "versions" in path
        response = reader.get(url, htmx=is_panel).raise_for_status()
        assert not changes & _buttons(response)
        assert not re.search("Restore to an earlier time|/undelete", response.text)
        assert changes <= _buttons(writer.get(url, htmx=is_panel))


def test_a_permission_for_a_single_key_is_offered(sign_in, iam, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a")
    user = sign_in(*new_user(iam, allow("s3:*", f"arn:aws:s3:::{bucket}/a")))

    assert "Delete" in _buttons(user.get(f"/buckets/{bucket}/objects/details?key=a"))


def test_a_read_only_folder_offers_no_changes(sign_in, iam, s3, bucket):
    arn = f"arn:aws:s3:::{bucket}"
    reading = allow(["s3:ListBucket", "s3:GetObject"], [arn, f"{arn}/*"])
    user = sign_in(*new_user(iam, reading, allow("s3:*", f"{arn}/own/*")))
    for folder, expected in (("own/", 3), ("own/deep/", 3), ("shared/", 0)):
        s3.put_object(Bucket=bucket, Key=f"{folder}note")
        page = user.get(f"/buckets/{bucket}/objects", params={"prefix": folder}).text
        offers = ('data-pick="pick-files"', 'data-act="move"', "Delete selected")
        assert sum(each in page for each in offers) == expected, folder


def test_a_preview_predicts_the_refusal_of_a_tagged_object(sign_in, iam, s3, bucket):
    actions = ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"]
    user = sign_in(*new_user(iam, allow(actions, f"arn:aws:s3:::{bucket}*")))
    s3.put_object(Bucket=bucket, Key="docs/plain")
    s3.put_object(Bucket=bucket, Key="docs/tagged", Tagging="a=b")
    rename = {"action": "rename", "folders": ["docs/"], "name": "new", "is_preview": True}

    step = user.post(f"/buckets/{bucket}/objects/selection", json=rename).json()

    assert (step["done_count"], [each["key"] for each in step["failures"]]) == (1, ["docs/tagged"])
    assert s3.list_objects_v2(Bucket=bucket, Prefix="docs/")["KeyCount"] == 2
