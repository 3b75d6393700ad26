"""Input as people type or paste it is corrected, or refused beside its field."""

import json
import random

import pytest

from rucket.console import inputs
from rucket.console.page import FormError
from tests.console.client import text_of
from tests.console.html_forms import Form
from tests.console.people import new_user, unique


def _statements(console, template, value, bucket=""):
    addition = {"policy": "", "template": template, "value": value}
    response = console.post(f"/identity/editor/statement?bucket={bucket}", json=addition)
    return json.loads(response.json()["policy"])["Statement"] if response.is_success else None


def _refused_field(form, **changes):
    response = form.submit(**changes)
    assert response.status_code == 400, text_of(response)
    assert "XML" not in text_of(response)
    return response.headers["x-rucket-field"]


def test_every_spelling_of_a_folder_gives_the_same_folder():
    generator = random.Random(122)
    for _ in range(500):
        names = generator.choices(["a", "public", "a b", "é", "x.y"], k=generator.randint(1, 3))
        start = generator.choice(["", "/", "s3://data/", "arn:aws:s3:::data/", "http://s3/data/"])
        text = f" {start}{'/'.join(names)}{generator.choice(['', '/', '/*'])} "

        path = inputs.parse_path(text, "", "data", "http://s3")

        assert inputs.as_folder(path, "") == "/".join(names) + "/", text


@pytest.mark.parametrize("text", ["s3://other/a", "https://example.com/data/a", "a//b", "../a"])
def test_a_path_that_is_no_folder_of_the_bucket_is_refused(text):
    with pytest.raises(FormError):
        inputs.as_folder(inputs.parse_path(text, "", "data", "http://s3"), "")


@pytest.mark.parametrize("folder", ["public", "/public/", "public/*", "s3://data/public"])
def test_a_public_folder_does_not_include_its_neighbours(console, folder):
    (statement,) = _statements(console, "public", folder, "data")

    assert statement["Resource"] == "arn:aws:s3:::data/public/*"
    assert _statements(console, "public", "pub*", "data") is None


@pytest.mark.parametrize("text", ["app-data/", "s3://app-data", "arn:aws:s3:::app-data/*"])
def test_a_template_accepts_every_spelling_of_a_bucket(console, text):
    (statement,) = _statements(console, "read", text)

    assert statement["Resource"] == ["arn:aws:s3:::app-data", "arn:aws:s3:::app-data/*"]


def test_a_template_for_a_folder_grants_only_that_folder(console, iam, s3, bucket, sign_in):
    for key in ("a/1", "ab/1"):
        s3.put_object(Bucket=bucket, Key=key)
    user = sign_in(*new_user(iam, *_statements(console, "read", f"s3://{bucket}/a")))

    base = f"/buckets/{bucket}/objects"
    assert user.get(f"{base}?prefix=a/").status_code == 200
    assert [user.get(f"{base}/download?key={key}/1").status_code for key in ("a", "ab")] == [
        200,
        403,
    ]


def test_the_fields_of_rules_are_corrected(console, s3, bucket):
    settings = f"/buckets/{bucket}/settings"

    Form(console, f"{settings}/lifecycle/rule").save(
        prefix="/logs/*", tags="env = prod", expire_days="9"
    )
    Form(console, f"{settings}/cors/rule").save(
        origins="https://A.example:443, http://b.example:3000"
    )
    Form(console, f"{settings}/tags").save(key=["env "], value=[" prod"])

    tags = [{"Key": "env", "Value": "prod"}]
    (rule,) = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert rule["Filter"] == {"And": {"Prefix": "logs/", "Tags": tags}}
    (rule,) = s3.get_bucket_cors(Bucket=bucket)["CORSRules"]
    assert rule["AllowedOrigins"] == ["https://a.example", "http://b.example:3000"]
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags


def test_a_deleting_rule_asks_before_it_matches_the_neighbours_of_a_folder(console, bucket):
    form = Form(console, f"/buckets/{bucket}/settings/lifecycle/rule")

    assert "logs-old/a" in form.submit(prefix="logs", expire_days="9").json()["text"]


def test_a_mistake_is_reported_for_its_field(console, s3, iam, bucket):
    settings, name = f"/buckets/{bucket}/settings", unique("user")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    iam.create_user(UserName=name)
    lifecycle, lock = Form(console, f"{settings}/lifecycle/rule"), Form(console, f"{settings}/lock")
    tag = Form(console, f"/identity/users/detail?name={name}", "/tag")

    assert (
        _refused_field(Form(console, f"{settings}/cors/rule"), origins="app.example.com")
        == "origins"
    )
    assert _refused_field(lifecycle, expire_days="99999999999") == "expire_days"
    for prefix in ("/", "logs/*.gz"):
        assert _refused_field(lifecycle, prefix=prefix, expire_days="1") == "prefix"
    assert _refused_field(lock, mode="GOVERNANCE", period="500", unit="Years") == "period"
    assert _refused_field(tag, key="team", value="R&D") == "value"
    assert _refused_field(Form(console, "/operations/limits"), name="nobody") == "name"
    assert name in Form(console, "/operations/limits").save(name=name).headers["hx-redirect"]


def test_a_new_name_loses_its_outer_spaces(console, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a")

    selection = {"action": "rename", "keys": ["a"], "name": " b "}
    console.post(f"/buckets/{bucket}/objects/selection", json=selection)

    assert [each["Key"] for each in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["b"]
