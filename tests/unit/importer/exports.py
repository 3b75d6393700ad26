"""Builds archives in the format of MinIO's exports, and imports them into an in-memory server."""

from __future__ import annotations

import hashlib
import json
import zipfile
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket.importer.archives import read_exports
from rucket.importer.buckets import BucketImport
from rucket.importer.destination import Destination
from rucket.importer.identities import IdentityImport
from rucket.importer.report import Item, Report
from rucket.model.errors import OperatingError
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import NOW_MS, ROOT, FakeRandom
from tests.unit.in_process_client import HOST, Client
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    import asyncio
    from pathlib import Path

    from rucket.wire.sigv4.canonical_request import SignedRequest
    from tests.unit.in_process_client import Answer

SECRET = "imported-secret"
_IAM_FILES = ("policies", "users", "groups", "svcaccts", "user_mappings", "group_mappings")


def statement(effect: str, action: str, resource: str, **more: Any) -> dict[str, Any]:
    """Returns a policy statement."""
    resources = [f"arn:aws:s3:::{resource}"]
    return {"Effect": effect, "Action": [f"s3:{action}"], "Resource": resources, **more}


def policy(*statements: dict[str, Any]) -> dict[str, Any]:
    """Returns a policy document."""
    return {"Version": "2012-10-17", "Statement": list(statements)}


def iam_files(**contents: Any) -> dict[str, Any]:
    """Returns the files of an IAM export. The files that are not given are empty."""
    return {f"iam-assets/{name}.json": contents.get(name, {}) for name in (*_IAM_FILES, *contents)}


def write_zip(path: Path, files: dict[str, Any]) -> Path:
    """Writes an archive. Contents that are not text are encoded as JSON."""
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(name, content if isinstance(content, str) else json.dumps(content))
    return path


class Server:
    """An in-memory server that is also the transport of an import.

    Attributes:
        requests_left: The number of requests after which the connection fails.
    """

    credentials = SigningCredentials(ROOT.access_key_id, ROOT.secret_access_key)

    def __init__(self, runner: asyncio.Runner, directory: Path) -> None:
        async def start() -> Setting:
            return Setting()

        self.runner = runner
        self._directory = directory
        self.setting = runner.run(start())
        self.requests_left = 10**6

    def send(
        self, request: SignedRequest, content: bytes, credentials: SigningCredentials
    ) -> tuple[int, bytes]:
        """See `Transport.send`."""
        if not self.requests_left:
            raise OperatingError("no response")
        self.requests_left -= 1
        headers = {**request.headers, "host": HOST}
        signed = type(request)(request.method, request.raw_path, request.raw_query, headers)
        headers |= sign_headers(signed, credentials, NOW_MS, hashlib.sha256(content).hexdigest())
        target = (request.raw_path + b"?" + request.raw_query).decode()
        sending = self.setting.nobody.request(request.method, target, content, headers)
        response = self.runner.run(sending)
        return response.status, response.body

    def request(self, key: str | None, method: str, target: str, body: bytes = b"") -> Answer:
        """Sends a request as ``root``, with an imported key, or anonymously."""
        user = None if key is None else replace(ROOT, access_key_id=key, secret_access_key=SECRET)
        client = Client(self.setting.root.application, ROOT if key == "root" else user)
        return self.runner.run(client.request(method, target, body))

    def may(self, key: str | None, method: str, target: str) -> bool:
        """Returns whether a request is authorized."""
        return self.request(key, method, target).status != 403

    def run_import(
        self,
        files: dict[str, Any],
        *,
        is_dry_run: bool = False,
        root_user: str | None = None,
        changes_used_buckets: bool = False,
        allows_unknown_expiry: bool = False,
        keeps_acls: bool = False,
        uses_server_defaults: bool = False,
    ) -> dict[str, Item]:
        """Imports an archive, and returns the results by kind and name."""
        identities, buckets = read_exports([write_zip(self._directory / "export.zip", files)])
        destination = Destination(self, FakeRandom(), is_dry_run=is_dry_run)
        report = Report(lambda _: None)
        if identities is not None:
            IdentityImport(
                identities,
                destination,
                report,
                root_user,
                NOW_MS,
                allows_unknown_expiry=allows_unknown_expiry,
            ).run()
        BucketImport(
            destination,
            report,
            changes_used_buckets=changes_used_buckets,
            keeps_acls=keeps_acls,
            uses_server_defaults=uses_server_defaults,
        ).run(buckets)
        return {f"{item.kind} {item.name}": item for item in report.items}


def statuses(results: dict[str, Item]) -> dict[str, str]:
    """Returns the status of each item."""
    return {name: item.status.value for name, item in results.items()}
