"""The chart's values for a metadata database."""

import tomllib

import pytest

URL = "postgresql://rucket@db:5432/rucket?sslrootcert=/database/ca.crt"


def test_the_password_is_read_from_the_mounted_secret(render):
    documents = render({"replicaCount": 3, "database": {"url": URL, "existingSecret": "db"}})

    settings = tomllib.loads(documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"])
    pod = documents["StatefulSet", "store-rucket"]["spec"]["template"]["spec"]
    mounts = {each["mountPath"]: each["name"] for each in pod["containers"][0]["volumeMounts"]}
    volumes = {each["name"]: each for each in pod["volumes"]}
    assert settings["database"] == {"url": URL, "password_file": "/database/password"}
    assert volumes[mounts["/database"]]["secret"]["secretName"] == "db"


@pytest.mark.parametrize(
    ("count", "database", "message"),
    [
        (1, {"url": URL}, "needs a cluster"),
        (3, {"existingSecret": "db"}, "url is missing"),
        (3, {"url": "postgresql://rucket:secret@db/rucket"}, "contains a password"),
        (3, {"url": f"{URL}&password=secret"}, "contains a password"),
    ],
)
def test_unusable_values_are_refused(render, count, database, message):
    with pytest.raises(ValueError, match=message):
        render({"replicaCount": count, "database": database})
