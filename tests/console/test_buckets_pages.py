"""The bucket list and the bucket settings."""

import html
import json
import re
import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from rucket.console.pages.buckets.documents import EDITORS
from rucket.console.pages.buckets.frame import TITLES
from tests.console.client import ConsoleClient, text_of
from tests.console.html_forms import Form, address_of, press
from tests.console.people import allow, new_user, policy, unique
from tests.console.servers import client_of, console_url, running_server

SignIn = Callable[..., ConsoleClient]
_MARKUP = '"><img src=x onerror=alert(1)>'
_EXPIRE = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 3}}


def _settings(bucket: str, name: str) -> str:
    return f"/buckets/{bucket}/settings/{name}"


def _lifecycle(s3: Any, bucket: str) -> list[Any]:
    return list(s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"])


def _put_lifecycle(s3: Any, bucket: str, *rules: Any, **more: str) -> None:
    s3.put_bucket_lifecycle_configuration(
        Bucket=bucket, LifecycleConfiguration={"Rules": rules}, **more
    )


def test_a_bucket_is_created_once_and_deleted_only_when_empty(
    console: ConsoleClient, s3: Any
) -> None:
    name, form = unique("new"), Form(console, "/buckets", "/buckets")
    assert "lowercase letters" in form.error(name="Not_Valid")
    form.save(name=name, versioning="on")
    assert s3.get_bucket_versioning(Bucket=name)["Status"] == "Enabled"
    assert "already exists" in form.error(name=name, lock="on")

    version = s3.put_object(Bucket=name, Key="k", Body=bytes(2048))["VersionId"]
    assert "2 KiB" in text_of(console.get("/buckets", params={"search": name}))
    assert "It contains 1 object." in text_of(console.get(_settings(name, "delete")))
    deletion = Form(console, _settings(name, "delete"))
    assert "Empty it first" in deletion.error()
    s3.delete_object(Bucket=name, Key="k", VersionId=version)
    deletion.save()
    assert "No matching buckets" in text_of(console.get("/buckets", params={"search": name}))
    assert console.get(f"/buckets/{name}").status_code == 404


def test_the_list_continues_on_the_next_page(console: ConsoleClient, s3: Any) -> None:
    prefix = unique("zz-paged")
    for number in range(51):
        s3.create_bucket(Bucket=f"{prefix}-{number:02}")
    first = console.get("/buckets", params={"search": prefix})
    second = console.get(address_of(first, "Next page"))
    assert re.findall(rf"{prefix}-(\d\d)", text_of(first)) == [f"{n:02}" for n in range(50)]
    assert re.findall(rf"{prefix}-(\d\d)", text_of(second)) == ["50"]


def test_every_page_works_for_the_owner_and_for_a_user_who_may_only_list(
    console: ConsoleClient, sign_in: SignIn, iam: Any, s3: Any, bucket: str
) -> None:
    hidden = unique("hidden")
    s3.create_bucket(Bucket=hidden)
    narrow = sign_in(*new_user(iam, allow("s3:ListBucket", f"arn:aws:s3:::{bucket}")))
    listed = text_of(narrow.get("/buckets"))
    assert (bucket in listed, hidden in listed) == (True, False)
    assert "No permission" in text_of(narrow.get(f"/buckets/{bucket}"))
    assert "is not available" in text_of(narrow.get(f"/buckets/{hidden}"))
    for name in TITLES:
        assert console.get(_settings(bucket, name)).status_code == 200, name
        page = narrow.get(_settings(bucket, name))
        assert "Bucket settings" in page.text
        if name not in ("quota", "delete"):
            assert page.status_code == 403
            assert "No policy of the user or role allows it" in text_of(page)
    assert "s3:DeleteBucket" in Form(narrow, _settings(bucket, "delete")).error()


def test_versioning_and_object_lock_are_set_in_turn(
    console: ConsoleClient, s3: Any, bucket: str
) -> None:
    assert "requires versioning" in text_of(console.get(_settings(bucket, "lock")))
    for expected in ("Enabled", "Suspended", "Enabled"):
        Form(console, _settings(bucket, "versioning")).save()
        assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == expected
    form = Form(console, _settings(bucket, "lock"))
    assert "Enter the retention period" in form.error(mode="GOVERNANCE")
    form.save(mode="GOVERNANCE", period="2", unit="Years")
    Form(console, _settings(bucket, "lock")).save()
    rule = s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]["Rule"]
    assert rule == {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 2}}
    assert "stays enabled" in text_of(console.get(_settings(bucket, "versioning")))


def test_a_lifecycle_rule_survives_its_form_unchanged(
    console: ConsoleClient, s3: Any, bucket: str
) -> None:
    rule = {
        "ID": _MARKUP,
        "Status": "Disabled",
        "Filter": {
            "And": {
                "Prefix": f" {_MARKUP}&",
                "Tags": [{"Key": "a", "Value": "b=c"}, {"Key": "d", "Value": ""}],
                "ObjectSizeGreaterThan": 0,
                "ObjectSizeLessThan": 9,
            }
        },
        "Expiration": {"Days": 90},
        "Transitions": [{"Days": 0, "StorageClass": "GLACIER_IR"}],
        "NoncurrentVersionTransitions": [{"NoncurrentDays": 5, "StorageClass": "ONEZONE_IA"}],
        "NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 2},
    }
    _put_lifecycle(s3, bucket, rule, TransitionDefaultMinimumObjectSize="varies_by_storage_class")
    page = console.get(_settings(bucket, "lifecycle"))
    path = html.unescape(re.search(r'href="([^"]*/rule\?[^"]*)"', page.text)[1])
    for shown in (page, console.get(path), console.get(_settings(bucket, "lifecycle/xml"))):
        assert "<img src=x" not in shown.text
    Form(console, path).save()
    Form(console, _settings(bucket, "lifecycle/xml")).save()

    stored = s3.get_bucket_lifecycle_configuration(Bucket=bucket)
    assert stored["Rules"] == [rule]
    assert stored["TransitionDefaultMinimumObjectSize"] == "varies_by_storage_class"


@pytest.mark.parametrize(
    "unusual",
    [
        {"Expiration": {"Date": "2040-01-01T00:00:00Z"}},
        {"Filter": {"Prefix": "line\nbreak"}},
        {"Filter": {"Tag": {"Key": "a=b", "Value": "c"}}},
        {
            "Transitions": [
                {"Days": 1, "StorageClass": "STANDARD_IA"},
                {"Days": 2, "StorageClass": "GLACIER_IR"},
            ]
        },
    ],
)
def test_a_rule_that_the_form_cannot_show_is_never_changed(
    console: ConsoleClient, s3: Any, bucket: str, unusual: dict[str, Any]
) -> None:
    _put_lifecycle(s3, bucket, {"ID": "odd", **_EXPIRE, **unusual}, {"ID": "plain", **_EXPIRE})
    before, path = _lifecycle(s3, bucket)[0], _settings(bucket, "lifecycle")
    page = console.get(path)
    assert address_of(page, "Edit odd") == f"{path}/xml"

    form = Form(console, address_of(page, "Edit plain"))
    assert "Edit it as XML" in form.error(position="0")
    form.save(expire_days="4")
    Form(console, f"{path}/rule").save(id="new", abort_days="1")
    Form(console, f"{path}/xml").save()
    assert _lifecycle(s3, bucket)[1]["Expiration"] == {"Days": 4}
    press(console, path, "Delete plain")

    rules = _lifecycle(s3, bucket)
    assert (rules[0], [rule["ID"] for rule in rules]) == (before, ["odd", "new"])


def test_a_stale_form_overwrites_nothing(console: ConsoleClient, s3: Any, bucket: str) -> None:
    _put_lifecycle(s3, bucket, {"ID": "first", **_EXPIRE})
    page = console.get(_settings(bucket, "lifecycle"))
    paths = address_of(page, "Edit first"), _settings(bucket, "lifecycle/xml")
    forms = [Form(console, path) for path in paths]
    _put_lifecycle(s3, bucket, {"ID": "second", **_EXPIRE})

    for form in forms:
        assert "has changed" in form.error()
    assert console.post(address_of(page, "Delete first"), htmx=True).status_code == 400
    assert [rule["ID"] for rule in _lifecycle(s3, bucket)] == ["second"]


def test_invalid_rules_are_explained(console: ConsoleClient, bucket: str) -> None:
    form = Form(console, _settings(bucket, "lifecycle/rule"))
    assert "at least one action" in form.error()
    assert "whole number of at least 1" in form.error(expire_days="-1")
    assert "key=value" in form.error(expire_days="1", tags="team")
    assert "both a storage class" in form.error(transition_days="1")
    form = Form(console, _settings(bucket, "cors/rule"))
    assert "never match" in form.error(origins="https://example.com/")
    form = Form(console, _settings(bucket, "website"))
    assert "line 2" in form.error(document="<WebsiteConfiguration>\n</Other>")
    assert "must be WebsiteConfiguration" in form.error(document="<Other/>")


def test_a_cors_rule_is_added_and_the_last_one_is_deleted(
    console: ConsoleClient, s3: Any, bucket: str
) -> None:
    path = _settings(bucket, "cors")
    Form(console, f"{path}/rule").save(origins="https://a.example\r\nhttps://*.b.example\r\n")
    Form(console, address_of(console.get(path), "Edit Rule 1")).save(methods=["GET", "PUT"])
    (rule,) = s3.get_bucket_cors(Bucket=bucket)["CORSRules"]
    assert rule["AllowedOrigins"] == ["https://a.example", "https://*.b.example"]
    assert (rule["AllowedMethods"], rule["ExposeHeaders"]) == (["GET", "PUT"], ["ETag"])
    press(console, path, "Delete Rule 1")
    assert "No CORS rules" in text_of(console.get(path))


def test_tags_are_replaced(console: ConsoleClient, s3: Any, bucket: str) -> None:
    form = Form(console, _settings(bucket, "tags"))
    assert 'The tag "a" was rejected' in form.error(key=["a"], value=["<b>"])
    form.save(key=["team", "", "größe"], value=["a b", "", ""])
    Form(console, _settings(bucket, "tags")).save()
    tags = s3.get_bucket_tagging(Bucket=bucket)["TagSet"]
    assert tags == [{"Key": "team", "Value": "a b"}, {"Key": "größe", "Value": ""}]
    Form(console, _settings(bucket, "tags")).save(key=[], value=[])
    assert Form(console, _settings(bucket, "tags")).fields["key"] == [""]


def test_a_quota_is_not_rounded_and_only_administrators_change_it(
    console: ConsoleClient, sign_in: SignIn, iam: Any, bucket: str
) -> None:
    path = _settings(bucket, "quota")
    assert "must be a number" in Form(console, path).error(size="1e9")
    for size, unit, shown in (
        ("1.5", "GiB", ("1536", "MiB")),
        ("1025", "bytes", ("1025", "bytes")),
    ):
        Form(console, path).save(size=size, unit=unit, objects="0")
        fields = Form(console, path).fields
        assert (*fields["size"], *fields["unit"], *fields["objects"]) == (*shown, "0")
    user = sign_in(*new_user(iam, allow("s3:*")))
    assert "0 B of 1 KiB" in text_of(user.get(path))
    assert "Only a server administrator" in text_of(user.get(path))
    assert user.post(path, data={"size": ""}).status_code == 403
    Form(console, path).save(size="", objects="")
    assert "no limit" in text_of(user.get(path))


@pytest.mark.parametrize(
    ("setting", "first", "second"),
    [
        ("quota", {"size": "1"}, {"objects": "5"}),
        ("regions", {"consistency": "Local"}, {"reads": "Any"}),
        ("regions", {"conditional_writes": "PerRegion"}, {"reads": "Any"}),
    ],
)
def test_an_outdated_form_does_not_undo_a_change_to_another_field(
    console: ConsoleClient, bucket: str, setting: str, first: dict[str, str], second: dict[str, str]
) -> None:
    path = _settings(bucket, setting)
    outdated = Form(console, path, path)
    Form(console, path, path).save(**first)

    assert "has changed since" in outdated.error(**second)

    Form(console, path, path).save(**second)
    fields = Form(console, path, path).fields
    assert {name: fields[name][0] for name in first | second} == first | second


@pytest.mark.parametrize("setting", ["public-access", "ownership", "website", "replication", "acl"])
def test_a_document_starts_from_its_example_and_is_saved_back_unchanged(
    console: ConsoleClient, s3: Any, bucket: str, setting: str
) -> None:
    path, other = _settings(bucket, setting), unique("other")
    s3.create_bucket(Bucket=other)
    for name in (bucket, other):
        s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    editor = next(each for each in EDITORS if each.setting == setting)
    path += "/xml" if editor.has_form else ""
    if editor.example:
        example = html.unescape(re.search('data-example="([^"]*)"', console.get(path).text)[1])
        Form(console, path).save(document=example.replace("destination-bucket", other))
    form = Form(console, path)
    form.save()
    assert Form(console, path).fields == form.fields
    assert editor.subresource.root in form.fields["document"][0]
    if editor.is_removable:
        press(console, path, "Remove")
        assert "Not set" in text_of(console.get(path))


def test_a_policy_is_validated_and_simulated_before_it_is_saved(
    console: ConsoleClient, s3: Any, bucket: str
) -> None:
    path = _settings(bucket, "policy")
    text = policy(allow("s3:GetObject", f"arn:aws:s3:::{bucket}/{_MARKUP}*", Principal="*"))
    editor, simulator = Form(console, path), Form(console, path, "/simulate")
    check = address_of(console.get(path), "Validate")

    assert "makes the bucket public" in text_of(console.post(check, data={"policy": text}))
    wrong = text.replace(bucket, "other")
    assert "invalid resource" in text_of(console.post(check, data={"policy": wrong}))
    assert "invalid resource" in editor.error(policy=wrong)
    assert "line 2, column 1" in editor.error(policy="{\r\n]")
    assert "Denied" in text_of(simulator.save(key=_MARKUP))
    assert "unsaved changes" in text_of(allowed := simulator.save(key=_MARKUP, policy=text))
    assert "Allowed" in text_of(allowed)

    editor.save(policy=text)
    assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"]) == json.loads(text)
    assert "<img src=x" not in console.get(path).text
    assert "This bucket is public" in text_of(console.get(f"/buckets/{bucket}"))
    assert "unsaved" not in text_of(simulator.save(key="k", policy=text, user="alice"))
    press(console, path, "Remove")
    assert "Not set" in text_of(console.get(path))


def test_a_large_policy_can_be_saved_again_despite_its_indentation(
    console: ConsoleClient, s3: Any, bucket: str
) -> None:
    statements = [
        allow("s3:GetObject", f"arn:aws:s3:::{bucket}/{n}", Principal="*") for n in range(165)
    ]
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(*statements))
    form = Form(console, _settings(bucket, "policy"))
    assert len(form.fields["policy"][0]) > 21 * 1024
    form.save()
    assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])["Statement"] == statements


@pytest.mark.parametrize(
    ("kind", "template", "value"),
    [
        ("bucket", "public", "images/"),
        ("bucket", "tls", ""),
        ("bucket", "account-read", "123456789012"),
        ("bucket", "account-write", "123456789012"),
        ("identity", "read", "photos"),
        ("identity", "write", "photos"),
        ("trust", "trust-account", ""),
        ("trust", "trust-oidc", "https://login.example.com/"),
    ],
)
def test_a_template_adds_a_valid_statement_and_keeps_the_others(
    console: ConsoleClient, kind: str, template: str, value: str
) -> None:
    query, text = {"type": kind, "bucket": "photos" if kind == "bucket" else ""}, ""
    for _ in range(2):
        request = {"policy": text, "template": template, "value": value}
        text = console.post("/identity/editor/statement", params=query, json=request).json()[
            "policy"
        ]
    assert len(json.loads(text)["Statement"]) == 2
    checked = console.post("/identity/editor/check", params=query, data={"policy": text})
    assert "The policy is valid" in text_of(checked)
    assert "does not match any" not in text_of(checked)


@pytest.fixture
def unused_url() -> Iterator[str]:
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}/"


def test_notifications_and_lists_work_outside_the_admin_networks(
    tmp_path: Path, unused_url: str
) -> None:
    config = {
        "server": {"admin_networks": ["192.0.2.0/24"]},
        "notifications": {"webhook": [{"name": "hook", "url": unused_url}]},
    }
    with running_server(tmp_path, config) as server, ConsoleClient(console_url(server)) as console:
        console.sign_in()
        s3, path = client_of(server, "s3"), _settings("photos", "notifications")
        s3.create_bucket(Bucket="photos")
        client_of(server, "iam").create_user(UserName="amara")
        assert "photos" in text_of(console.get("/buckets"))
        assert "amara" in text_of(console.get("/identity/users?search=MAR"))
        for page in ("/buckets/photos", _settings("photos", "lifecycle/rule")):
            assert console.get(page).status_code == 200

        Form(console, f"{path}/rule").save(id="images", suffix=".jpg")
        events = ["s3:ObjectCreated:Put", "s3:ObjectRemoved:*"]
        Form(console, address_of(console.get(path), "Edit images")).save(events=events)
        (rule,) = s3.get_bucket_notification_configuration(Bucket="photos")["QueueConfigurations"]
        assert (rule["QueueArn"], rule["Events"]) == ("arn:minio:sqs::hook:webhook", events)
        assert rule["Filter"]["Key"]["FilterRules"][0]["Value"] == ".jpg"
        press(console, path, "Delete images")
        assert "No notification rules" in text_of(console.get(path))
