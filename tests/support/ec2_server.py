"""DescribeInstances as EC2 answers it, on loopback, for who signs the question.

Source: Amazon EC2 API Reference, "DescribeInstances"; botocore judges the signature.
"""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from urllib.parse import parse_qsl, urlsplit
from xml.sax.saxutils import escape

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.support.stub_server import StubHandler, StubServer

if TYPE_CHECKING:
    from collections.abc import Iterator

ACCESS_KEY = "AKIDOFTHETEST"
SECRET_KEY = "a secret of the test/+="
REGION = "eu-test-1"


@dataclass
class Instance:
    """A machine that runs."""

    id: str
    address: str
    host_name: str
    tags: dict[str, str]

    def to_xml(self) -> str:
        """As it stands in the answer, with some of what else stands there."""
        tags = "".join(
            f"<item><key>{escape(key)}</key><value>{escape(value)}</value></item>"
            for key, value in self.tags.items()
        )
        return (
            "<item><reservationId>r-1</reservationId><groupSet/><instancesSet><item>"
            f"<instanceId>{self.id}</instanceId>"
            "<instanceState><code>16</code><name>running</name></instanceState>"
            f"<privateDnsName>{self.host_name}</privateDnsName>"
            f"<privateIpAddress>{self.address}</privateIpAddress>"
            "<ipAddress>203.0.113.7</ipAddress><networkInterfaceSet><item>"
            "<privateIpAddress>10.9.9.9</privateIpAddress><tagSet><item><key>Name</key>"
            "<value>an interface</value></item></tagSet></item></networkInterfaceSet>"
            f"<tagSet>{tags}</tagSet></item></instancesSet></item>"
        )


@dataclass
class Ec2Server:
    """What it knows.

    Attributes:
        url: of the API.
        instances: all there are.
        page_size: of an answer.
        body: sent in place of an answer.
        questions: the parameters of each that was signed well.
    """

    url: str = ""
    instances: list[Instance] = field(default_factory=list)
    page_size: int = 1000
    body: bytes = b""
    questions: list[dict[str, str]] = field(default_factory=list)

    def answer(self, path: str, headers: dict[str, str]) -> tuple[int, bytes]:
        """Status and body."""
        if headers.get("authorization") != _expected_authorization(self.url + path, headers):
            return 401, _error("AuthFailure", "AWS was not able to validate the provided access")
        asked = dict(parse_qsl(urlsplit(path).query))
        self.questions.append(asked)
        if self.body:
            return 200, self.body
        assert asked["Action"] == "DescribeInstances"
        assert asked["Filter.2.Name"] == "instance-state-name"
        tag, value = asked["Filter.1.Name"].removeprefix("tag:"), asked["Filter.1.Value.1"]
        found = [each for each in self.instances if each.tags.get(tag) == value]
        start = int(asked.get("NextToken", "0"))
        end = start + self.page_size
        token = f"<nextToken>{end}</nextToken>" if end < len(found) else ""
        items = "".join(each.to_xml() for each in found[start:end])
        return 200, (
            '<?xml version="1.0" encoding="UTF-8"?>\n<DescribeInstancesResponse '
            'xmlns="http://ec2.amazonaws.com/doc/2016-11-15/"><requestId>1</requestId>'
            f"<reservationSet>{items}</reservationSet>{token}</DescribeInstancesResponse>"
        ).encode()


def _error(code: str, message: str) -> bytes:
    return (
        f"<Response><Errors><Error><Code>{code}</Code><Message>{message}</Message></Error></Errors>"
        "<RequestID>1</RequestID></Response>"
    ).encode()


def _expected_authorization(url: str, headers: dict[str, str]) -> str:
    """What the signature should be, as botocore has it."""
    signed = headers.get("authorization", "").partition("SignedHeaders=")[2].partition(",")[0]
    request = AWSRequest("GET", url, {name: headers.get(name, "") for name in signed.split(";")})
    request.context["timestamp"] = headers.get("x-amz-date", "")
    auth = SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), "ec2", REGION)
    to_sign = auth.string_to_sign(request, auth.canonical_request(request))
    scope = auth.credential_scope(request)
    return (
        f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={signed}, "
        f"Signature={auth.signature(to_sign, request)}"
    )


@contextmanager
def ec2_server() -> Iterator[Ec2Server]:
    """The server, until the end of the block."""
    server = Ec2Server()

    class Handler(StubHandler):
        def do_GET(self) -> None:
            headers = {name.lower(): value for name, value in self.headers.items()}
            status, body = server.answer(self.path, headers)
            self.respond(status, body)

    with StubServer(Handler) as listening:
        server.url = listening.url
        yield server
