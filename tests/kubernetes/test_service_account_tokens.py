"""A pod's projected token assumes a role, as the manual shows: `make kubernetes-test`."""

import json
import re
import tomllib
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.kubernetes.cluster import Cluster
from tests.kubernetes.images import RUCKET_IMAGE
from tests.support.server import ROOT, RucketProcess
from tests.support.sign_on_page import blocks
from tests.support.terminal import Terminal

SECTION = "Set up a pod"
READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"


@pytest.mark.timeout(600)
def test_a_pod_assumes_the_role_of_its_service_account(
    cluster: Cluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    request: pytest.FixtureRequest,
) -> None:
    """The server runs beside Kubernetes, with the CA and the token that every pod has."""
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    show_issuer, create_role, start_pod = blocks("sh")[SECTION]
    (issuer,) = tomllib.loads(blocks("toml")[SECTION][0])["auth"]["issuers"]
    api = json.loads(cluster.kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
    own_files = {setting: issuer[setting] for setting in ("ca_file", "token_file")}
    issuer["jwks_url"] = issuer["jwks_url"].replace(issuer["url"], api)
    issuer |= {setting: str(tmp_path / setting) for setting in own_files}

    def read_in_pod(path_expression: str) -> str:
        code = f"import os; print(open({path_expression}).read())"
        return cluster.kubectl("exec", "-n", "analytics", "report", "--", "python3", "-c", code)

    def client(
        service: str, key: str = ROOT.access_key, secret: str = ROOT.secret_key, **more: str
    ):
        return boto3.client(
            service,
            "us-east-1",
            endpoint_url=server.endpoint,
            aws_access_key_id=key,
            aws_secret_access_key=secret,
            **more,
        )

    def assume(token: str) -> Any:
        return client("sts").assume_role_with_web_identity(
            RoleArn=role["Arn"], RoleSessionName="report", WebIdentityToken=token
        )["Credentials"]

    idle = "[python3, -c, 'import signal; signal.pause()']"
    examples = {"registry.example.com/report:1": RUCKET_IMAGE, "[report, --daily]": idle}
    terminal = Terminal(tmp_path, examples=examples)
    terminal.environment["ACCOUNT"] = "123456789012"
    assert json.loads(terminal.type(show_issuer).out)["issuer"] == issuer["url"]
    terminal.type(start_pod)
    request.addfinalizer(
        lambda: cluster.kubectl("delete", "-n", "analytics", "pod/report", "--now", "--wait=false")
    )
    cluster.kubectl(
        "wait", "-n", "analytics", "--for=condition=Ready", "--timeout=4m", "pod/report"
    )
    for setting, path in own_files.items():
        (tmp_path / setting).write_text(read_in_pod(repr(path)))
    token = read_in_pod("os.environ['AWS_WEB_IDENTITY_TOKEN_FILE']")

    with RucketProcess(tmp_path / "server", {"auth": {"issuers": [issuer]}}) as server:
        iam, account = client("iam"), client("sts").get_caller_identity()["Account"]
        trust = re.findall(r"'(\{.*\})'", create_role.replace("'\"$ACCOUNT\"'", account), re.DOTALL)
        iam.create_open_id_connect_provider(Url=issuer["url"], ClientIDList=["rucket"])
        role = iam.create_role(RoleName="reporter", AssumeRolePolicyDocument=trust[0])["Role"]
        iam.attach_role_policy(RoleName="reporter", PolicyArn=READ_ONLY)
        client("s3").create_bucket(Bucket="reports")

        got = assume(token)
        s3 = client(
            "s3", got["AccessKeyId"], got["SecretAccessKey"], aws_session_token=got["SessionToken"]
        )
        assert s3.list_objects_v2(Bucket="reports")["KeyCount"] == 0
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.put_object(Bucket="reports", Key="a", Body=b"")
        with pytest.raises(ClientError, match="Incorrect token audience"):
            assume((tmp_path / "token_file").read_text())
        cluster.kubectl("create", "serviceaccount", "-n", "analytics", "other")
        with pytest.raises(ClientError, match="AccessDenied"):
            assume(
                cluster.kubectl("create", "token", "-n", "analytics", "other", "--audience=rucket")
            )
