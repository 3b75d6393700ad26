"""The chart's `declare` values."""

import json

import pytest

from rucket.config.declarations import read_declarations
from rucket.config.sources import load_settings
from rucket.config.tables.declare import BucketDeclaration
from tests.charts.conftest import CHART

_READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
_RULE = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 30}}
_DECLARE = {
    "buckets": [
        {"name": "photos", "quota_bytes": 10**12, "lifecycle": {"Rules": [_RULE]}},
        {"name": "site", "anonymous": "read", "tags": {"Team": "web"}},
        {"name": "logs", "compression": "zstd", "rate_limits": {"read_bytes_per_s": 10**9}},
    ],
    "accounts": [{"name": "root", "rate_limits": {"write_bytes_per_s": "1GiB"}}],
    "policies": [{"name": "read", "document": {"Version": "2012-10-17", "Statement": [_READ]}}],
    "groups": [{"name": "readers", "policies": ["read"]}],
    "users": [
        {"name": "keyless"},
        {"name": "app", "existingSecret": "app", "groups": ["readers"]},
        {"name": "ci", "existingSecret": "ci", "access_key": "ci-key", "secretKeyField": "token"},
    ],
}
_SECRETS = {
    "app": {"access_key": "app-key", "secret_key": "secret-of-app"},
    "ci": {"token": "secret-of-ci\n"},
}


def test_the_server_reads_the_declared_keys_from_the_mounted_secrets(render, tmp_path) -> None:
    documents = render({"declare": {**_DECLARE, "revision": 2}, "replicaCount": 1})
    pod = documents["StatefulSet", "store-rucket"]["spec"]["template"]["spec"]
    (volume,) = [each for each in pod["volumes"] if each["name"] == "declared-users"]
    (mount,) = [
        each for each in pod["containers"][0]["volumeMounts"] if each["name"] == volume["name"]
    ]
    for source in volume["projected"]["sources"]:
        for item in source["secret"]["items"]:
            file = tmp_path / item["path"]
            file.parent.mkdir(exist_ok=True)
            file.write_text(_SECRETS[source["secret"]["name"]][item["key"]])
    text = documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"]
    (tmp_path / "rucket.toml").write_text(text.replace(mount["mountPath"], str(tmp_path)))

    flags = {"auth": {"secret_key": "not-the-default"}}
    declared = read_declarations(load_settings(tmp_path / "rucket.toml", flags))

    keys = [
        user.key and (user.key.access_key_id, user.key.secret_access_key) for user in declared.users
    ]
    assert declared.revision == 2
    assert keys == [None, ("app-key", "secret-of-app"), ("ci-key", "secret-of-ci")]
    assert [sorted(each.documents) for each in declared.buckets] == [
        ["lifecycle", "quota"],
        ["policy", "tagging"],
        ["compression", "rate-limits"],
    ]
    assert [it.write_bytes_per_s for it in declared.accounts[0].limits.values()] == [1024**3]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"declare": {"users": [{"name": "a", "secret_key": "x"}]}}, "secret_key"),
        ({"settings": {"declare": {"users": [{"name": "a", "secret_key": "x"}]}}}, "ConfigMap"),
        ({"declare": {"buckets": [{"name": "abc", "versionning": True}]}}, "versionning"),
        ({"declare": _DECLARE, "settings": {"declare": {"groups": []}}}, "both set"),
    ],
)
def test_mistakes_and_inline_secrets_are_refused(values, message, render) -> None:
    with pytest.raises(ValueError, match=message):
        render(values)


def test_the_schema_has_every_setting_of_a_bucket() -> None:
    schema = json.loads((CHART / "values.schema.json").read_text())
    bucket = schema["properties"]["declare"]["properties"]["buckets"]["items"]

    assert set(bucket["properties"]) == set(BucketDeclaration.model_fields)
