"""The client for the Rucket server that receives an import."""

from __future__ import annotations

import base64
import hashlib
import json
from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Protocol
from urllib.parse import quote, urlencode
from xml.etree.ElementTree import Element, ParseError, fromstring

from rucket.model.errors import OperatingError
from rucket.service.minio.payload_encryption import RANDOM_BYTES, encrypt
from rucket.wire.sigv4.canonical_request import SignedRequest

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.random import Random
    from rucket.wire.sigv4.signer import SigningCredentials


class Transport(Protocol):
    """Signs requests and sends them to one server."""

    @property
    def credentials(self) -> SigningCredentials:
        """The operator's credentials."""
        ...

    def send(
        self, request: SignedRequest, content: bytes, credentials: SigningCredentials
    ) -> tuple[int, bytes]:
        """Returns the status and the body of the response.

        Raises `OperatingError` if the server does not respond.
        """
        ...


class RefusedError(OperatingError):
    """The server responded with an error."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(f"{message or 'no message'} ({code or f'HTTP {status}'})")
        self.status = status
        self.code = code


def parse_xml(document: bytes) -> Element:
    """Parses XML and drops its namespaces.

    Only pass XML that has already been validated or that came from the server.
    """
    root = fromstring(document)  # noqa: S314 -- `archives` has rejected document type declarations
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
    return root


class Destination:
    """Calls the S3, IAM and admin APIs. Every method raises `RefusedError` for an error response.

    The `find_` methods return None if the item does not exist. In a dry run, the `write_` methods
    send nothing.

    Attributes:
        account_id: The account that owns everything that is imported.
    """

    def __init__(self, transport: Transport, random: Random, *, is_dry_run: bool) -> None:
        self._transport = transport
        self._random = random
        self.is_dry_run = is_dry_run
        self._credentials = transport.credentials
        region = self.read_json("/_admin/v1/info")["region"]
        self._credentials = replace(self._credentials, region=region)
        caller = self._query("sts", "2011-06-15", "GetCallerIdentity", {})
        self.account_id = caller.findtext(".//Account", "")

    def read_json(self, path: str, **query: str) -> Any:
        """Sends a GET request and returns the parsed JSON response."""
        return json.loads(self._call("GET", path, query))

    def find(self, path: str, **query: str) -> bytes | None:
        """Returns the body of a resource."""
        try:
            return self._call("GET", path, query)
        except RefusedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    def find_iam(self, action: str, **parameters: str) -> Element | None:
        """Returns the response to a read-only IAM action."""
        try:
            return self._query("iam", "2010-05-08", action, parameters)
        except RefusedError as error:
            if error.code != "NoSuchEntity":
                raise
            return None

    def iam_texts(self, action: str, path: str, **parameters: str) -> set[str]:
        """Returns the text of each element at `path` in the first page of an IAM listing."""
        response = self.find_iam(action, **parameters)
        return set() if response is None else {each.text or "" for each in response.iterfind(path)}

    def accepts_key(self, access_key_id: str, secret: str) -> bool:
        """Returns whether the server accepts a request signed with this key."""
        credentials = replace(
            self._credentials,
            access_key_id=access_key_id,
            secret_access_key=secret,
            session_token="",
        )
        try:
            self._query("sts", "2011-06-15", "GetCallerIdentity", {}, credentials)
        except RefusedError as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            return False
        return True

    def write(
        self,
        method: str,
        path: str,
        content: bytes = b"",
        headers: Mapping[str, str] | None = None,
        **query: str,
    ) -> None:
        """Sends a write request."""
        if not self.is_dry_run:
            md5 = base64.b64encode(hashlib.md5(content, usedforsecurity=False).digest()).decode()
            self._call(method, path, query, content, {"content-md5": md5, **(headers or {})})

    def write_encrypted(self, path: str, document: Mapping[str, str], **query: str) -> None:
        """Encrypts a document and sends it to a MinIO-compatible admin API route."""
        if not self.is_dry_run:
            secret = self._credentials.secret_access_key
            random = self._random.token_bytes(RANDOM_BYTES)
            self.write(
                "PUT", path, encrypt(secret, json.dumps(document).encode(), random), None, **query
            )

    def write_iam(self, action: str, **parameters: str) -> None:
        """Performs an IAM write action."""
        if not self.is_dry_run:
            self._query("iam", "2010-05-08", action, parameters)

    def _query(
        self,
        service: str,
        version: str,
        action: str,
        parameters: Mapping[str, str],
        credentials: SigningCredentials | None = None,
    ) -> Element:
        content = urlencode({"Action": action, "Version": version, **parameters}).encode()
        headers = {"content-type": "application/x-www-form-urlencoded"}
        credentials = replace(credentials or self._credentials, service=service)
        return parse_xml(self._call("POST", "/", {}, content, headers, credentials))

    def _call(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        content: bytes = b"",
        headers: Mapping[str, str] | None = None,
        credentials: SigningCredentials | None = None,
    ) -> bytes:
        raw_query = urlencode(query, quote_via=quote).encode()
        headers = {"content-type": "application/octet-stream", **(headers or {})}
        request = SignedRequest(method, quote(path).encode(), raw_query, headers)
        status, body = self._transport.send(request, content, credentials or self._credentials)
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            raise RefusedError(status, *_code_and_message(body))
        return body


def _code_and_message(body: bytes) -> tuple[str, str]:
    """Parses an error response from the S3, IAM or admin API."""
    try:
        if not body.startswith(b"{"):
            root = parse_xml(body)
            return root.findtext(".//Code", ""), root.findtext(".//Message", "")
        match json.loads(body):
            case {"error": {"code": str(code), "message": str(message)}}:
                return code, message
            case {"Code": str(code), "Message": str(message)}:
                return code, message
            case _:
                return "", ""
    except ParseError, ValueError:
        return "", ""  # A proxy may respond with anything.
