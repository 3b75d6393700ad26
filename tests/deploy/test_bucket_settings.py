"""How buckets are configured by the stack file."""

import json
import os
import re
import shlex
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml
from botocore.exceptions import ClientError

from tests.clients.locked_environments import AWS_CLI, provide
from tests.deploy.project import REPOSITORY, Project, region, s3_client
from tests.support.server import free_ports

EXAMPLE = REPOSITORY / "infra" / "Pulumi.buckets.yaml"
_ONLY_THIS_REGION = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}


@pytest.mark.slow
def test_the_example_does_what_it_says(project: Project) -> None:
    """The website is shown, what is locked stays, who may write does; a second `up` is quiet."""
    topology = _example(EXAMPLE)
    project.declare(topology)

    project.run("up")
    again = project.run("up")
    home = project.regions()["home"]
    root, alice = s3_client(home), s3_client(home, home["users"]["alice"][0])
    report = root.put_object(Bucket="reports", Key="may", Body=b"1")["VersionId"]
    root.put_object(Bucket="site", Key="index.html", Body=b"welcome")
    page = httpx.get(home["endpoints"][0], headers={"Host": "site.s3-website.localhost"})
    alice.put_object(Bucket="inbox", Key="letter", Body=b"2")

    assert "test is already up" in again.out
    assert root.get_object(Bucket="inbox", Key="letter")["Body"].read() == b"2"
    assert page.text == "welcome"
    assert root.get_bucket_tagging(Bucket="site")["TagSet"] == [{"Key": "team", "Value": "web"}]
    with pytest.raises(ClientError, match="object protected by object lock"):
        root.delete_object(Bucket="reports", Key="may", VersionId=report)
    with pytest.raises(ClientError, match="AccessDenied"):
        alice.list_objects_v2(Bucket="reports")


@pytest.mark.slow
def test_settings_change_in_place_heal_and_go(project: Project) -> None:
    """A change, a hand's change and a removed key each reach the bucket; objects stay, and so does
    what was never declared. What the AWS CLI prints of one bucket can be declared for another.
    """
    home = region("home", buckets=[{"name": "photos", "tags": {"team": "web"}}])
    project.declare({"regions": [home]})
    project.run("up")
    s3 = project.s3("home")
    s3.put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")
    cors = {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}
    s3.put_bucket_cors(Bucket="photos", CORSConfiguration=cors)  # type: ignore[arg-type]
    s3.put_bucket_tagging(Bucket="photos", Tagging={"TagSet": [{"Key": "by", "Value": "hand"}]})

    terminal = project.terminal(_ONLY_THIS_REGION, {"aws ": f"{_aws_cli()} "})
    terminal.type('eval "$(make -s credentials REGION=home)"')
    printed = terminal.type(
        f"aws s3api get-bucket-cors --bucket photos --endpoint-url {s3.meta.endpoint_url}"
    )

    home["buckets"][0]["versioning"] = "Enabled"
    home["buckets"].append({"name": "alike", "cors": json.loads(printed.out)})
    project.declare({"regions": [home]})
    changed = project.run("up")
    tags = s3.get_bucket_tagging(Bucket="photos")["TagSet"]
    alike = s3.get_bucket_cors(Bucket="alike")["CORSRules"]
    home["buckets"] = [{"name": "photos"}]
    project.declare({"regions": [home]})
    project.run("up")

    assert "bucket home-photos changed (tags, versioning)" in changed.err
    assert tags == [{"Key": "team", "Value": "web"}]
    assert s3.get_bucket_versioning(Bucket="photos")["Status"] == "Suspended"
    with pytest.raises(ClientError, match="NoSuchTagSet"):
        s3.get_bucket_tagging(Bucket="photos")
    assert s3.get_bucket_cors(Bucket="photos")["CORSRules"] == cors["CORSRules"] == alike
    assert s3.get_object(Bucket="photos", Key="cat.jpg")["Body"].read() == b"miaow"


def test_a_wrong_setting_is_named_before_anything_changes(project: Project) -> None:
    """By its place in the stack file, with what could stand there."""
    wrong = {"name": "photos", "cors": {"CORSRules": [{"AllowedMethods": ["GET"]}]}}
    project.declare({"regions": [region("home", buckets=[{"name": "other"}, wrong])]})

    refused = project.run("up", expect=1)

    place = "regions[0].buckets[1].cors.CORSRules[0].AllowedOrigins"
    assert f"Pulumi.test.yaml:8: {place}: this field is missing" in refused.all
    assert project.processes() == []


def _aws_cli() -> str:
    return shlex.join(provide(AWS_CLI, lambda _line: None))


def _example(path: Path) -> dict[str, Any]:
    """A checked-in stack file, on free ports."""
    topology: dict[str, Any] = yaml.safe_load(path.read_text())["config"]["rucket:topology"]
    (node,) = topology["regions"][0]["nodes"]
    node["port"], node["metrics_port"] = free_ports(2)
    return topology


def test_all_mistakes_in_a_file_with_encrypted_values_are_named_with_their_lines(project):
    buckets = [{"name": "photos", "compression": "gzip"}, {"name": "logs", "versioning": "On"}]
    project.declare({"regions": [region("home", buckets=buckets)]})
    project.pulumi("config", "set", "--secret", "token", "hush")

    refused = project.run("preview", expect=1)

    lines = (project.infra / "Pulumi.test.yaml").read_text().splitlines()
    named = re.findall(r"Pulumi\.test\.yaml:(\d+): regions\[0\]\.buckets", refused.err)
    assert sorted(lines[int(number) - 1].split()[-1].strip("'\"") for number in named) == [
        "On",
        "gzip",
    ]
