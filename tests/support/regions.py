"""Two real servers on loopback that replicate to each other as regions."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError

from rucket_platform.clients.health import is_node_ready
from tests.support.clients import regional_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import RucketProcess, free_ports, start_together

if TYPE_CHECKING:
    from contextlib import ExitStack
    from pathlib import Path

NAMES = ("eu-central-1", "us-east-1")
SECRET = "the-same-32-or-more-characters-everywhere"


def rucket_output(*words: str) -> str:
    ran = run_rucket(*words)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


class Regions:
    """The servers, and what their clients see."""

    def __init__(self, directory: Path, settings: dict[str, dict[str, Any]] | None = None) -> None:
        ports = free_ports(len(NAMES))
        places = [f"{name}=127.0.0.1:{port}" for name, port in zip(NAMES, ports, strict=True)]
        self.geo = {"regions": places, "secret": SECRET}
        self.servers = {
            name: RucketProcess(
                directory / name,
                {
                    "server": {"region": name, "workers": 1},
                    "geo": self.geo,
                    **(settings or {}).get(name, {}),
                },
            )
            for name in NAMES
        }

    def start(self, stack: ExitStack) -> tuple[Any, Any]:
        """Starts both until `stack` is closed; returns a client of each."""
        start_together(self.servers.values(), stack)
        eu, us = (self.client(name) for name in NAMES)
        return eu, us

    def start_closed(self, name: str, stack: ExitStack) -> RucketProcess:
        """Starts a server whose region may have to catch up, until it can be administered."""
        server = self.servers[name]
        server.spawn()
        stack.callback(server.kill)
        server.wait_live()
        wait_until(lambda: is_node_ready(server.endpoint, timeout_s=2), f"the start of {name}")
        return server

    def client(self, name: str) -> Any:
        """An S3 client of one, which signs for the other."""
        return regional_client(self.servers[name], next(each for each in NAMES if each != name))

    def geo_command(self, name: str, *arguments: str) -> Any:
        """What `rucket geo` says of a region, as JSON."""
        endpoint = self.servers[name].endpoint
        return json.loads(rucket_output("geo", *arguments, "-e", endpoint, "-f", "json"))

    def await_conflicts(self, name: str) -> Any:
        """The conflicting versions of a region, once it has any: they may arrive after the version
        that has won.
        """
        return wait_until(lambda: self.geo_command(name, "conflicts")["versions"], "a conflict")

    def lag_s(self, name: str) -> float:
        """How far the other region is behind, as the metrics of this one say."""
        lines = self.servers[name].metrics().splitlines()
        (line,) = (each for each in lines if each.startswith("rucket_replication_lag_seconds{"))
        return float(line.split()[-1])

    def await_same(self, bucket: str) -> dict[str, Any]:
        """What a bucket has, once both regions show the same."""
        clients = [self.client(name) for name in NAMES]

        def same() -> dict[str, Any] | None:
            try:
                # Listings first: reading large bodies again and again slows their replication.
                if version_ids(clients[0], bucket) != version_ids(clients[1], bucket):
                    return None
                first, second = (contents(client, bucket) for client in clients)
            except ClientError:
                return None
            return first if first == second else None

        found: dict[str, Any] = wait_until(same, f"both regions show the same of {bucket}")
        return found


def version_ids(client: Any, bucket: str) -> set[tuple[str, str]]:
    listed = client.list_object_versions(Bucket=bucket).get("Versions", [])
    return {(version["Key"], version["VersionId"]) for version in listed}


def contents(client: Any, bucket: str) -> dict[str, Any]:
    """All versions of a bucket: bytes, metadata, tags and when they were made."""
    listed = client.list_object_versions(Bucket=bucket)
    found: dict[str, Any] = {
        f"{marker['Key']} {marker['VersionId']}": (marker["IsLatest"], marker["LastModified"])
        for marker in listed.get("DeleteMarkers", [])
    }
    for version in listed.get("Versions", []):
        name = {"Bucket": bucket, "Key": version["Key"], "VersionId": version["VersionId"]}
        answer = client.get_object(**name)
        found[f"{version['Key']} {version['VersionId']}"] = (
            version["IsLatest"],
            version["LastModified"],
            version["ETag"],
            answer["Body"].read(),
            answer["Metadata"],
            answer["ContentType"],
            client.get_object_tagging(**name)["TagSet"],
        )
    return found
