"""What the AWS template checks before it creates anything, and what its guide says first."""

import pytest

from tests.support.paths import REPOSITORY
from tests.unit.platform.aws_stacks import run_program, stack_config, template

GUIDE = (REPOSITORY / "docs/guides/deploy-aws.md").read_text()
RUNNING = {
    f"{region}-{zone}": ("m7g.large", "running") for region in ("eu", "us") for zone in "abc"
}


def up(settings=None, **scenario):
    return run_program(stack_config(template(), settings), **scenario)


def other(instance_type, **filter_values):
    return {"region": "us-east-1", "instance-type": instance_type, **filter_values}


def test_a_xen_instance_type_is_refused_before_anything_is_created():
    report = up({"instance_types": {"us-c": "t2.medium"}})

    assert "host us-c cannot use the instance type t2.medium" in report["error"]
    assert report["given"] == {}


def test_a_type_that_one_zone_lacks_is_refused_before_anything_is_created():
    offerings = {"m8g.large": ["eu-central-1c", "us-east-1a", "us-east-1d"]}

    report = up({"instance_types": {"us-c": "m8g.large"}}, offerings=offerings)

    assert "host us-c cannot use the instance type m8g.large" in report["error"]
    assert "us-east-1c does not offer it. Zones that offer it: us-east-1a, us-e" in report["error"]
    assert report["given"] == {}


def test_no_instance_is_stopped_for_a_type_that_its_zone_lacks():
    report = up({"instance_type": "m8g.large"}, instances=RUNNING, offerings={"m8g.large": []})

    assert "Zones that offer it: none" in report["error"]
    assert report["events"] == []


def test_existing_instances_keep_a_type_that_is_no_longer_offered():
    report = up(instances=RUNNING, offerings={"m7g.large": []})

    assert (report["error"], report["warnings"]) == (None, [])


def test_offerings_that_may_not_be_read_only_cause_a_warning_for_each_region():
    report = up(offerings={"m7g.large": None})

    assert ["UnauthorizedOperation" in warning for warning in report["warnings"]] == [True, True]
    assert report["error"] is None


def test_the_host_check_and_the_nodes_receive_the_ids_of_the_instances():
    given = up()["given"]

    for node in given["HostCheck hosts"]["nodes"]:
        declared = given[f"HostNode {node['region']}-{node['node']}"]
        assert node["instance_id"] == declared["instance_id"] == f"Instance-{node['host']['name']}"


def test_the_default_vcpu_quota_of_any_region_is_reported_before_anything_is_created():
    report = up(vcpu_quotas={"us-east-1": 5})

    assert "region us needs 6 vCPUs in us-east-1" in report["error"]
    assert "L-1216C47A in us-east-1 to at least 6," in report["error"]
    assert report["given"] == {}


def test_only_running_standard_on_demand_instances_of_others_use_the_quota():
    counted = [other("m7g.xlarge"), other("m7g.xlarge"), other("im4gn.large", state="pending")]
    ignored = [
        other("m7g.xlarge", state="stopped"),
        other("m7g.xlarge", region="eu-central-1"),
        other("m7g.xlarge", tenancy="host"),
        other("m7g.xlarge", **{"instance-lifecycle": "spot"}),
        other("inf2.xlarge"),
    ]

    report = up(
        {"instance_type": "m7g.xlarge"},
        instances=RUNNING | {"us-c": ("m7g.large", "stopped")},
        other_instances=counted + ignored,
        vcpu_quotas={"us-east-1": 21},
    )

    assert "needs 12 vCPUs in us-east-1, and other instances use 10," in report["error"]


def test_an_update_passes_if_it_adds_no_vcpus_or_exactly_fills_the_quota():
    instances = {host: state for host, state in RUNNING.items() if host != "us-c"}

    report = up(instances=instances, vcpu_quotas={"eu-central-1": 5, "us-east-1": 6})

    assert (report["error"], report["warnings"]) == (None, [])
    assert "Instance us-c" in report["given"]


def test_a_quota_that_may_not_be_read_only_causes_a_warning():
    report = up(vcpu_quotas={"eu-central-1": None})

    (warning,) = report["warnings"]
    assert "cannot check the vCPU quota in eu-central-1" in warning
    assert "AccessDeniedException" in warning
    assert report["error"] is None
    assert "Instance eu-a" in report["given"]


def test_the_template_lets_the_provider_use_an_instance_profile():
    assert "aws:skipMetadataApiCheck" not in template()


@pytest.mark.parametrize(
    ("first", "second"),
    [("L-1216C47A", "rucketctl init"), ('eval "$(rucketctl env', "pulumi plugin install")],
)
def test_the_guide_names_a_prerequisite_before_the_command_that_needs_it(first, second):
    assert first in GUIDE[: GUIDE.index(second)]
