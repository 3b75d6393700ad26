"""The chart's values for the web console."""

import tomllib

import pytest

from rucket.config.tables.console import ConsoleSettings

INGRESS = {"enabled": True, "tls": [{"hosts": ["example.com"]}]}
PUBLIC = {"enabled": True, "publicUrl": "https://example.com/console", "ingress": INGRESS}


def test_the_console_is_off_by_default(render):
    documents = render({})

    assert "[console]" not in documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"]
    assert ("Service", "store-rucket-console") not in documents


def test_the_ingress_leads_to_the_port_that_the_console_listens_on(render):
    documents = render({"console": PUBLIC, "networkPolicy": {"enabled": True}})

    file = tomllib.loads(documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"])
    assert ConsoleSettings(**file["console"]) == ConsoleSettings(
        enabled=True, bind="0.0.0.0:9080", public_url=PUBLIC["publicUrl"]
    )
    (container,) = documents["StatefulSet", "store-rucket"]["spec"]["template"]["spec"][
        "containers"
    ]
    assert {"name": "console", "containerPort": 9080} in container["ports"]
    (rule,) = documents["Ingress", "store-rucket-console"]["spec"]["rules"]
    (path,) = rule["http"]["paths"]
    assert (rule["host"], path["path"]) == ("example.com", "/console")
    (port,) = documents["Service", path["backend"]["service"]["name"]]["spec"]["ports"]
    assert port["name"] == port["targetPort"] == path["backend"]["service"]["port"]["name"]
    allowed = documents["NetworkPolicy", "store-rucket"]["spec"]["ingress"][0]["ports"]
    assert {"port": "console"} in allowed


@pytest.mark.parametrize(
    "values",
    [
        {"console": {**PUBLIC, "publicUrl": ""}},
        {"console": PUBLIC, "ingress": {**INGRESS, "hosts": ["example.com"]}},
    ],
)
def test_an_ingress_needs_a_host_of_its_own(render, values):
    with pytest.raises(ValueError, match=r"console\.publicUrl"):
        render(values)
