"""A `MemberFinder` that discovers cluster nodes by instance tag through the EC2 API.

The finder sends a signed DescribeInstances request to the configured URL with the configured keys.
It avoids the AWS client libraries, which search for credentials, regions and proxies on their own
and fall back to the metadata service. Source: Amazon EC2 API Reference, "DescribeInstances".
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, override
from urllib.parse import quote
from xml.parsers import expat

from rucket.net.clients.http_client import REQUEST_ERRORS, HttpClient
from rucket.net.clients.metadata_addresses import is_valid_node_address
from rucket.ports.member_finder import FoundMembers, MemberFinder

if TYPE_CHECKING:
    import ssl

Sign = Callable[[str, str, str], dict[str, str]]
"""Returns the signature headers for a GET, given the Host header, the path and the query."""

RESPONSE_TIMEOUT_S: Final = 10.0
RESPONSE_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
PAGES_MAX: Final = 200
"""The maximum number of pages to read. EC2 applies filters after pagination, so a large account can
return many empty pages.
"""

_VERSION: Final = "2016-11-15"
_INSTANCE: Final = ("reservationSet", "item", "instancesSet", "item")
_REASON_LENGTH_MAX: Final = 300


@dataclass(frozen=True, slots=True)
class Ec2Query:
    """The parameters and API endpoint for discovering nodes through EC2.

    Attributes:
        url: the http or https URL of the API.
        tag, value: the tag that identifies the cluster's instances.
        name_tag: the tag that contains the node name. If empty, the host name is used.
        port: the port that every node listens on.
        sign: signs a request with the configured keys.
        tls: the TLS context, or None for plain HTTP.
    """

    url: str
    tag: str
    value: str
    name_tag: str
    port: int
    sign: Sign = field(repr=False)
    tls: ssl.SSLContext | None = None


class _ApiError(Exception):
    """The API is unreachable or rejected the request. The message gives the reason."""


class Ec2MemberFinder(MemberFinder):
    """Finds nodes with DescribeInstances."""

    def __init__(self, ec2_query: Ec2Query) -> None:
        self._query = ec2_query
        self._client = HttpClient(ec2_query.url, RESPONSE_TIMEOUT_S, ec2_query.tls)

    @override
    def find(self) -> FoundMembers:
        ec2_query = self._query
        members: dict[str, tuple[str, int]] = {}
        problems: list[str] = []
        seen: set[str] = set()
        try:
            instances = self._instances()
        except _ApiError as error:
            return FoundMembers(
                {}, (f"cannot discover nodes through {self._client.host}: {error}",)
            )
        if not instances:
            problems.append(f"no running instance has the tag {ec2_query.tag}={ec2_query.value}")
        for instance in instances:
            name = instance.tags.get(ec2_query.name_tag, "")
            if not ec2_query.name_tag:
                name = instance.host_name.partition(".")[0].lower()
            if not name:
                name_source = f"tag {ec2_query.name_tag}" if ec2_query.name_tag else "host name"
                problems.append(f"the instance {instance.id} has no {name_source}")
            elif not _is_usable_address(instance.address):
                problems.append(f"the instance {instance.id} has no private address")
            elif name in seen:
                problems.append(f"several instances have the name {name}")
                members.pop(name, None)
            else:
                members[name] = (instance.address, ec2_query.port)
            seen.add(name)
        return FoundMembers(members, tuple(problems))

    def _instances(self) -> list[_Instance]:
        """Returns the running and pending instances that have the tag, sorted by ID.

        Raises:
            _ApiError: the instances cannot be listed.
        """
        instances: dict[str, _Instance] = {}
        tokens: set[str] = set()
        token = ""
        for _ in range(PAGES_MAX):
            response = _Response(self._send_request(token))
            instances |= {instance.id: instance for instance in response.instances}
            token = response.next_token
            if not token:
                return sorted(instances.values(), key=lambda instance: instance.id)
            if token in tokens:
                raise _ApiError(
                    "the EC2 API returned the same pagination token (NextToken) twice, so the "
                    "list of instances is incomplete"
                )
            tokens.add(token)
        raise _ApiError(f"the EC2 API returned more than {PAGES_MAX} pages of instances")

    def _send_request(self, token: str) -> bytes:
        parameters = {
            "Action": "DescribeInstances",
            "Filter.1.Name": f"tag:{self._query.tag}",
            "Filter.1.Value.1": self._query.value,
            "Filter.2.Name": "instance-state-name",
            "Filter.2.Value.1": "pending",
            "Filter.2.Value.2": "running",
            "Version": _VERSION,
        }
        if token:
            parameters["NextToken"] = token
        query = "&".join(f"{name}={quote(value, safe='')}" for name, value in parameters.items())
        host = self._client.host_header
        headers = {"host": host, "user-agent": "rucket"}
        headers |= self._query.sign(host, self._client.path, query)
        client = self._client
        try:
            status, content, is_complete, _ = client.send_request(
                "GET",
                f"{client.path}?{query}",
                headers,
                response_size_bytes_max=RESPONSE_SIZE_BYTES_MAX,
            )
        except REQUEST_ERRORS as error:
            raise _ApiError(
                f"the EC2 API did not respond: {type(error).__name__} {error}"
            ) from error
        finally:
            client.close()
        if status != HTTPStatus.OK:
            raise _ApiError(f"the EC2 API responded with status {status}: {_reason(content)}")
        if not is_complete:
            raise _ApiError(
                f"the EC2 API sent a response of more than {RESPONSE_SIZE_BYTES_MAX:,} bytes"
            )
        return content


def _is_usable_address(address: str) -> bool:
    try:
        return is_valid_node_address(address)
    except ValueError:
        return False


def _reason(content: bytes) -> str:
    """Extracts a short error message from an API response, which may be an HTML page."""
    text = " ".join(content.decode(errors="replace").split())
    _, opening_tag, after = text.partition("<Message>")
    reason = after.partition("</Message>")[0] if opening_tag else text
    return "".join(filter(str.isprintable, reason))[:_REASON_LENGTH_MAX]


@dataclass(slots=True)
class _Instance:
    """An EC2 instance."""

    id: str = ""
    address: str = ""
    host_name: str = ""
    tags: dict[str, str] = field(default_factory=dict)


class _Response:
    """A parsed page of a DescribeInstances response.

    Raises:
        _ApiError: the content is not a valid DescribeInstances response.
    """

    def __init__(self, content: bytes) -> None:
        self.instances: list[_Instance] = []
        self.next_token = ""
        self._path: list[str] = []
        self._text = ""
        self._tag = ""
        parser = expat.ParserCreate()
        parser.buffer_text = True
        parser.StartDoctypeDeclHandler = _refuse_dtd
        parser.StartElementHandler = self._on_element_start
        parser.EndElementHandler = self._on_element_end
        parser.CharacterDataHandler = self._on_text
        try:
            parser.Parse(content, True)  # noqa: FBT003 - the argument is positional-only
        except expat.ExpatError as error:
            raise _ApiError(f"the EC2 API sent an invalid response: {error}") from error

    def _on_element_start(self, name: str, _: dict[str, Any]) -> None:
        self._path.append(name.rpartition(":")[2])
        self._text = ""
        if len(self._path) == 1 and self._path[0] != "DescribeInstancesResponse":
            raise _ApiError(
                f"the EC2 API sent a response with the unexpected root element {name[:40]!r}"
            )
        if tuple(self._path[1:]) == _INSTANCE:
            self.instances.append(_Instance())

    def _on_text(self, text: str) -> None:
        self._text += text

    def _on_element_end(self, _: str) -> None:
        path, text, self._text = tuple(self._path[1:]), self._text.strip(), ""
        self._path.pop()
        if path == ("nextToken",):
            self.next_token = text
        elif path[: len(_INSTANCE)] == _INSTANCE:
            instance = self.instances[-1]
            match path[len(_INSTANCE) :]:
                case ("instanceId",):
                    instance.id = text
                case ("privateIpAddress",):
                    instance.address = text
                case ("ipv6Address",):
                    instance.address = instance.address or text
                case ("privateDnsName",):
                    instance.host_name = text
                case ("tagSet", "item", "key"):
                    self._tag = text
                case ("tagSet", "item", "value"):
                    instance.tags[self._tag] = text
                case _:
                    pass


def _refuse_dtd(*_: object) -> None:
    raise _ApiError("the EC2 API response contains a DTD, which is not allowed")
