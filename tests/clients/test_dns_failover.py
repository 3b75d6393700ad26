"""The real AWS CLI accepts the manual's commands for a DNS failover. A stub plays Route 53."""

import os
import re
import shlex

import pytest

from tests.clients.locked_environments import AWS_CLI
from tests.support.paths import REPOSITORY
from tests.support.stub_server import StubHandler, StubServer
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.clients, pytest.mark.slow]


class _Route53(StubHandler):
    def do_GET(self):
        self.respond(200, b"<Response/>")

    def do_POST(self):
        self.server.bodies.append(self.read_body().decode())
        self.do_GET()


def test_the_commands_create_a_check_and_a_failover_record_for_each_region(provide_client, home):
    page = (REPOSITORY / "docs/guides/deploy-aws.md").read_text()
    (home / "failover.json").write_text(re.search(r'(?s)```json\n\s*({"Changes".*?)```', page)[1])
    with StubServer(_Route53) as stub:
        stub.bodies = []
        environment = {
            "PATH": os.defpath,
            "HOME": str(home),
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        aws = shlex.join([*provide_client(AWS_CLI), "--endpoint-url", stub.url, "route53"])
        terminal = Terminal(home, environment, {"aws route53": aws})

        terminal.type(
            "aws route53 create-health-check --caller-reference rucket-eu --health-check-config "
            "Type=HTTPS,Port=443,RequestInterval=10,FullyQualifiedDomainName=EU_NAME,"
            "ResourcePath=/minio/health/caught-up"
        )
        terminal.type(
            "aws route53 create-health-check --caller-reference rucket-us --health-check-config "
            "Type=HTTPS,Port=443,RequestInterval=10,FullyQualifiedDomainName=US_NAME,"
            "ResourcePath=/minio/health/ready"
        )
        terminal.type("aws route53 get-health-check-status --health-check-id ID")
        terminal.type(
            "aws route53 change-resource-record-sets --hosted-zone-id ZONE "
            "--change-batch file://failover.json"
        )

    def values(name):
        return re.findall(f"<{name}>(.*?)</{name}>", "".join(stub.bodies))

    assert values("ResourcePath") == ["/minio/health/caught-up", "/minio/health/ready"]
    assert values("FullyQualifiedDomainName") == values("Value") == ["EU_NAME", "US_NAME"]
    assert values("Failover") == ["PRIMARY", "SECONDARY"]
    assert values("HealthCheckId") == ["EU_CHECK", "US_CHECK"]
