"""The resources that `infra/aws` declares for a single region, and the input that it rejects."""

import functools
import importlib
import json
import re
import subprocess
from typing import Any

import pytest
import yaml

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.aws_stacks import (
    CLIENTS,
    OPERATOR,
    RELEASED,
    SETTINGS,
    run_program,
    stack_config,
    template,
)
from tests.unit.platform.engineless_deployment import INFRA

MONITOR = "10.20.0.0/16"
NODE = {"name": "eu-1", "host": "a", "devices": [{"path": "/mnt/rucket"}]}


def made(changes: dict[str, Any] | None = None, /, **topology: Any) -> dict[str, Any]:
    """Run the program with changes to the released single-region stack file."""
    return run_program(stack_config(RELEASED["config"], changes, **topology))


@functools.cache
def as_it_stands() -> dict[str, Any]:
    """Run the program with the released stack file."""
    return made()


def rules(given: dict[str, Any], direction: str, group: str) -> set[tuple[int, str]]:
    """Ports, and who is on the other side of them."""
    found = [
        rule
        for name, rule in given.items()
        if name.startswith(f"SecurityGroup{direction}Rule ")
        and rule["security_group_id"] == f"SecurityGroup-{group}"
    ]
    assert all(rule["from_port"] == rule["to_port"] for rule in found)
    return {
        (int(rule["to_port"]), rule.get("cidr_ipv4") or rule["referenced_security_group_id"])
        for rule in found
    }


def test_the_ports_of_hosts_are_open_to_those_who_need_them_and_no_others() -> None:
    """As docs/guides/deploy-hosts.md lists them; nodes reach nothing but each other."""
    given = made({"monitoring": [MONITOR]})["given"]

    nodes, balancer = "SecurityGroup-rucket-nodes", "SecurityGroup-rucket-clients"
    assert rules(given, "Ingress", "rucket-nodes") == {
        (22, OPERATOR),
        (9000, OPERATOR),
        (9000, balancer),
        (9001, MONITOR),
        (9002, nodes),
        (9003, nodes),
    }
    assert rules(given, "Egress", "rucket-nodes") == {(9002, nodes), (9003, nodes)}
    assert rules(given, "Ingress", "rucket-clients") == {(443, CLIENTS)}
    assert rules(given, "Egress", "rucket-clients") == {(9000, nodes)}


def test_a_host_that_watches_the_others_reaches_their_metrics() -> None:
    """By their private addresses; people get there by SSH."""
    answer = made(monitoring={"host": "eu-b"})

    nodes, given = "SecurityGroup-rucket-nodes", answer["given"]
    assert (9001, nodes) in rules(given, "Ingress", "rucket-nodes")
    assert (9001, nodes) in rules(given, "Egress", "rucket-nodes")
    assert given["Monitoring stack-monitoring"]["host"]["address"] == "192.0.2.2"
    assert "tunnel" in answer["exports"]["monitoring"]


def test_each_node_has_a_machine_and_an_encrypted_disk_in_its_zone() -> None:
    """And no rights in the cloud."""
    given = as_it_stands()["given"]

    for host, letter in (("eu-a", "a"), ("eu-b", "b"), ("eu-c", "c")):
        disk, machine = given[f"Volume {host}"], given[f"Instance {host}"]
        assert disk["availability_zone"] == f"eu-central-1{letter}"
        assert disk["encrypted"] is machine["root_block_device"]["encrypted"] is True
        assert given[f"VolumeAttachment {host}"]["instance_id"] == f"Instance-{host}"
        assert "iam_instance_profile" not in machine
        assert machine["metadata_options"]["http_tokens"] == "required"


def test_the_role_for_on_call_duty_restarts_these_machines_and_reads_no_data() -> None:
    """It exists only for principals that are named."""
    principal = "arn:aws:iam::123456789012:role/operators"
    answer = made({"on_call": [principal]})

    given = answer["given"]
    (trust,) = json.loads(given["Role rucket-on-call"]["assume_role_policy"])["Statement"]
    assert trust["Principal"] == {"AWS": [principal]}
    scopes = {
        action.partition(":")[2]: statement["Resource"]
        for statement in json.loads(given["RolePolicy rucket-on-call"]["policy"])["Statement"]
        for action in statement["Action"]
    }
    machines = [f"arn:Instance-eu-{letter}" for letter in "abc"]
    assert {name: scope for name, scope in scopes.items() if "Describe" not in name} == {
        **dict.fromkeys(("StartInstances", "StopInstances", "RebootInstances"), machines),
        "GetConsoleOutput": machines,
        "CreateGrant": "arn:Key-rucket",
    }
    assert "DescribeInstanceAttribute" not in scopes  # has the user data
    assert answer["exports"]["on_call_role"] == "arn:Role-rucket-on-call"
    assert "Role rucket-on-call" not in as_it_stands()["given"]


def test_nodes_come_after_the_ways_to_their_machines_and_go_before_them() -> None:
    """An `up` and a `down` need SSH until the last node is gone."""
    awaited = as_it_stands()["awaited"]

    for name in ("HostCheck hosts", "HostNode eu-eu-1"):
        assert {
            f"rucket-nodes-ssh-22-from-{OPERATOR}",
            "rucket-nodes-cluster-9002-to-rucket-nodes",
            "rucket-eu-central-1a",
        } <= set(awaited[name])


def test_data_that_is_kept_outlives_a_down() -> None:
    """Machines and disks stay as long as the secrets of their nodes, which know them."""
    disks = {"Volume eu-a", "Volume eu-b", "Volume eu-c"}

    assert set(as_it_stands()["protected"]) == {*disks, "HostSecrets eu-root", "Vpc rucket"}
    assert made(data="delete")["protected"] == []


def test_a_machine_mounts_its_disk_and_has_its_key_before_anybody_logs_in() -> None:
    """What it reads when it boots is what the deployment counts on."""
    given = as_it_stands()["given"]

    header, _, text = given["Instance eu-a"]["user_data"].partition("\n")
    config = json.loads(text)
    ((shell, options, script),) = config["bootcmd"]
    assert header == "#cloud-config"
    assert "nvme-Amazon_Elastic_Block_Store_Volumeeua /mnt/rucket ext4" in script
    assert subprocess.run([shell, options, "-n", script], check=False).returncode == 0
    (node,) = (one for one in given["HostCheck hosts"]["nodes"] if one["node"] == "eu-1")
    assert node["data_dir"] == "/mnt/rucket"
    assert node["host"]["host_key"] == config["ssh_keys"]["ed25519_public"]
    assert config["ssh_authorized_keys"] == [SETTINGS["ssh_public_key"]]


def with_devices(*paths: str) -> dict[str, Any]:
    """Return the released stack file with these devices on every node."""
    (region,) = RELEASED["config"]["rucket:topology"]["regions"]
    nodes = [node | {"devices": [{"path": path} for path in paths]} for node in region["nodes"]]
    return stack_config(RELEASED["config"], regions=[region | {"nodes": nodes}])


def test_each_device_gets_a_volume_and_a_running_instance_keeps_its_volumes() -> None:
    config = with_devices("/mnt/rucket", "/mnt/b", "/mnt/c")
    given = run_program(config)["given"]

    names = ("eu-a", "eu-a/mnt/b", "eu-a/mnt/c")
    attachments = [given[f"VolumeAttachment {name}"] for name in names]
    assert [each["device_name"] for each in attachments] == ["/dev/sdf", "/dev/sdg", "/dev/sdh"]
    assert [each["volume_id"] for each in attachments] == [f"Volume-{name}" for name in names]
    assert given["Volume eu-a"] == as_it_stands()["given"]["Volume eu-a"]
    assert given["Volume eu-a/mnt/c"]["encrypted"]
    script = json.loads(given["Instance eu-a"]["user_data"].partition("\n")[2])["bootcmd"][0][2]
    assert "_Volumeeua/mnt/c /mnt/c ext4" in script
    assert script.endswith("systemctl start /mnt/rucket /mnt/b /mnt/c\n")
    devices = given["HostNode eu-eu-1"]["sections"]["storage"]["devices"]
    assert [each["path"] for each in devices] == ["/mnt/rucket/blobs", "/mnt/b", "/mnt/c"]

    instances = {"eu-a": ("m7g.large", "running", given["Instance eu-a"]["tags"])}
    assert not run_program(config, instances=instances).get("error")
    refused = run_program(with_devices("/mnt/rucket"), instances=instances)
    assert "the devices of host eu-a cannot change" in refused["error"]
    assert "apply eu-a" not in refused["events"]


def balanced(answer: dict[str, Any]) -> tuple[str, int, str, str, str]:
    """How clients speak, and with what the load balancer does."""
    listener, group = (answer["given"][f"{kind} rucket"] for kind in ("Listener", "TargetGroup"))
    return (
        *(listener["protocol"], listener["port"]),
        *(group["protocol"], group["health_check"]["protocol"], answer["exports"]["endpoint"]),
    )


def test_nodes_speak_tls_by_all_names_that_clients_use() -> None:
    """The load balancer passes it on. Its name and their addresses are known once all are made."""
    answer = as_it_stands()

    assert balanced(answer) == ("TCP", 443, "TCP", "HTTPS", "https://rucket.elb.example.com")
    names = answer["given"]["Certificates stack-certificates"]
    assert names["names"]["eu/eu-1"] == ["192.0.2.1", "10.20.0.7"]
    assert names["more_names"] == ["rucket.elb.example.com"]
    assert answer["given"]["HostNode eu-eu-1"]["certificate"].startswith("-----BEGIN")


def test_clients_may_have_a_certificate_of_aws_instead() -> None:
    """TLS ends at the load balancer then, and begins again if nodes speak it."""
    settings = {"server": {"public_url": "https://s3.example.com"}}
    sealed = made({"certificate": "arn:aws:acm:1"}, settings=settings)

    assert balanced(sealed) == ("TLS", 443, "TLS", "HTTPS", "https://s3.example.com")
    assert sealed["given"]["Listener rucket"]["ssl_policy"] == "ELBSecurityPolicy-TLS13-1-2-2021-06"
    assert "ssl_policy" not in as_it_stands()["given"]["Listener rucket"]
    assert sealed["exports"]["endpoint_has_public_certificate"]
    plain = made(tls=None, allow_plain_http=True)
    assert balanced(plain) == ("TCP", 80, "TCP", "HTTP", "http://rucket.elb.example.com")


def test_cross_zone_balancing_is_off_by_default_because_client_addresses_are_preserved() -> None:
    given = as_it_stands()["given"]

    assert given["TargetGroup rucket"]["preserve_client_ip"] == "true"
    assert given["LoadBalancer rucket"]["enable_cross_zone_load_balancing"] is False


def test_an_address_is_associated_before_its_instance_starts() -> None:
    answer = as_it_stands()

    for host in ("eu-a", "eu-b", "eu-c"):
        assert f"Eip {host}" in answer["dependencies"][f"Instance {host}"]
        assert f"Instance {host}" not in answer["dependencies"][f"Eip {host}"]


def test_the_settings_in_the_manual_reach_the_debian_mirror_and_cross_zones() -> None:
    page = (INFRA.parent / "docs" / "guides" / "deploy-aws.md").read_text()
    spans = re.findall(r"`(outgoing: \[.*?\]|cross_zone: \w+)`", page)
    given = made(yaml.safe_load("\n".join(spans)))["given"]

    assert (443, "0.0.0.0/0") in rules(given, "Egress", "rucket-nodes")
    assert given["LoadBalancer rucket"]["enable_cross_zone_load_balancing"] is True


def test_clients_have_one_address_that_leads_to_all_nodes() -> None:
    """Each is behind the load balancer."""
    given = as_it_stands()["given"]

    assert {key for key in given if key.startswith("TargetGroupAttachment")} == {
        f"TargetGroupAttachment eu-{number}" for number in (1, 2, 3)
    }


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"ssh_public_key": ""}, "rucket:aws.ssh_public_key: the value must be a public key"),
        ({"operators": ["me"]}, "rucket:aws.operators.0: "),
        ({"clients": []}, "rucket:aws.clients: "),
        ({"on_call": ["*"]}, "rucket:aws.on_call: '*' is not the ARN of a user or role"),
        ({"disks": 2}, "rucket:aws.disks: "),
        ({"regions": {"eu": {"network": "8.8.0.0/16"}}}, "eu.network: 8.8.0.0/16 is not a private"),
        ({"regions": {"eu": {"network": "10.0.0.0/8"}}}, "a size from /16 to /19"),
    ],
)
def test_a_wrong_setting_is_told_by_its_place(
    monkeypatch: pytest.MonkeyPatch, changes: dict[str, Any], problem: str
) -> None:
    """Before anything is made."""
    monkeypatch.syspath_prepend(INFRA / "aws")
    read = importlib.import_module("settings").read_settings
    whole = {**SETTINGS, "instance_type": "m7g.large", "disk_gib": 500.0}

    assert read(whole).disk_gib == 500
    with pytest.raises(TopologyError, match=re.escape(problem)):
        read({**whole, **changes})


def moved(zones):
    hosts = template()["rucket:topology"]["hosts"]
    for host in hosts:
        if host["name"] in zones:
            host["location"] = f"zone={zones[host['name']]}"
    return {"hosts": hosts}


@pytest.fixture
def plan(monkeypatch):
    monkeypatch.syspath_prepend(INFRA / "aws")

    def plan_sites(config):
        settings = importlib.import_module("settings").read_settings(config["rucket:aws"])
        return importlib.import_module("sites").plan_sites(
            read_topology(config["rucket:topology"]), settings, config.get("aws:region")
        )

    return plan_sites


@pytest.mark.parametrize(
    ("changes", "topology", "problem"),
    [
        ({}, {"monitoring": {}}, "monitoring.host: this field is missing"),
        (
            {},
            {
                "hosts": [{"name": name, "location": "zone=eu-central-1a"} for name in "ab"],
                "regions": [{"name": "eu", "nodes": [NODE]}],
                "monitoring": {"host": "b"},
            },
            "monitoring.host: on AWS, monitoring must share a host",
        ),
        (
            {},
            {
                "hosts": [{"name": "a", "location": "zone=eu-central-1a"}],
                "regions": [
                    {
                        "name": "eu",
                        "nodes": [NODE | {"devices": [{"path": f"/{n}"} for n in range(17)]}],
                    }
                ],
            },
            "regions[0].nodes[0].devices: the node has 17 devices",
        ),
        ({}, {"endpoint": {"port": 443, "hosts": ["eu-a"]}}, "endpoint: this field cannot be set"),
        (
            {"certificate": "arn:aws:acm:1"},
            {},
            "regions[0].settings.server.public_url: this field is missing",
        ),
        (
            {},
            {
                "hosts": [{"name": "a"}],
                "regions": [{"name": "eu", "nodes": [{"name": "eu-1", "host": "a"}]}],
            },
            "hosts.a.location: the location must include an AWS availability zone",
        ),
        ({"regions": {"ap": {}}}, {}, "rucket:aws.regions.ap: the topology has no region ap"),
        (
            {"regions": {"us": {"network": "10.20.32.0/19"}}},
            {},
            "the networks of regions eu and us overlap",
        ),
        (
            {"certificate": "arn:aws:acm:eu-central-1:123456789012:certificate/1"},
            {"settings": {"server": {"public_url": "https://s3.example.com"}}},
            "regions.us.certificate: the load balancer in us-east-1 cannot use a certificate",
        ),
        ({}, {"settings": {"server": {"public_url": "s3"}}}, "'s3' is not a URL"),
        ({}, moved({"eu-c": "eu-west-1c"}), "a cluster must stay within one AWS region"),
        ({}, moved({f"us-{x}": f"eu-central-1{x}" for x in "abc"}), "are both in eu-central-1"),
        (
            {},
            moved({f"us-{x}": f"xx-new-1{x}" for x in "abc"}),
            "regions.us.network: this field is missing",
        ),
    ],
)
def test_a_topology_that_aws_cannot_have_is_told_by_its_place(plan, changes, topology, problem):
    with pytest.raises(TopologyError, match=re.escape(problem)):
        plan(stack_config(template(), changes, **topology))


def test_the_unedited_template_is_refused_instead_of_opening_any_port(plan):
    with pytest.raises(TopologyError, match=r"rucket:aws\.operators"):
        plan(stack_config(template(), {"operators": []}))
    assert template()["rucket:aws"]["operators"] == template()["rucket:aws"]["clients"] == []


def test_only_a_single_region_may_take_its_aws_region_from_the_environment(plan):
    (site,) = plan(stack_config(RELEASED["config"]) | {"aws:region": None})

    assert (site.name, site.region_override) == ("rucket", None)
    with pytest.raises(TopologyError, match="aws:region: this setting is missing"):
        plan(stack_config(template()) | {"aws:region": None})


def test_reordering_or_removing_regions_changes_no_other_region(plan):
    regions = template()["rucket:topology"]["regions"]
    eu, us = plan(stack_config(template()))

    assert plan(stack_config(template(), regions=regions[::-1])) == [us, eu]
    assert plan(stack_config(template(), regions=regions[1:])) == [us]


def test_a_released_stack_keeps_the_names_and_inputs_of_its_cloud_resources():
    given = made(RELEASED["settings"], **RELEASED["topology"])

    assert {title: given["given"][title] for title in given["types"]} == RELEASED["resources"]
    assert RELEASED["exports"].items() <= given["exports"].items()


def test_hosts_do_not_get_a_backports_image() -> None:
    assert {each["ami"] for each in as_it_stands()["given"].values() if "ami" in each} == {"ami-1"}
