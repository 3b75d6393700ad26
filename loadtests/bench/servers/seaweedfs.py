"""Runs SeaweedFS for comparison, with all of its services in one process."""

import json
import re
import secrets
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import override

from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.servers.deployment import (
    LOOPBACK,
    READY_TIMEOUT_S,
    Deployment,
    Server,
    create_homes,
)
from rucket_platform.substrates.ports import find_free

PORT_FLAGS = [
    f"-{service}.{port}"
    for service in ("s3", "master", "volume", "filer")
    for port in ("port", "port.grpc")
]
_BURST_CLIENT_COUNT, _BURST_WRITE_COUNT = 16, 100


class SeaweedFs(Deployment):
    """SeaweedFS, which does not sync its writes by default.

    Args:
        syncs: Whether to request syncs of object data. Version 4.18 accepts that setting, but
            ignores it for uploads through S3.
    """

    def __init__(
        self, folder: Path, *, program: Path, name: str = "SeaweedFS", syncs: bool = False
    ) -> None:
        (home,), ports = create_homes(folder, 1), find_free(LOOPBACK, len(PORT_FLAGS))
        endpoint = Endpoint(name, LOOPBACK, ports[0], "bench", secrets.token_hex(16))
        account = {"id": "bench", "displayName": "bench"}
        identity = {
            "name": "bench",
            "account": account,
            "credentials": [{"accessKey": endpoint.access_key, "secretKey": endpoint.secret_key}],
            "actions": ["Admin", "Read", "List", "Tagging", "Write"],
        }
        settings = {"identities": [identity, {"name": "anonymous"}], "accounts": [account]}
        (home / "s3.json").write_text(json.dumps(settings))
        (home / "data").mkdir()
        command = [
            *(str(program.absolute()), "-logtostderr", "server", f"-dir={home}/data"),
            *(f"-ip={LOOPBACK}", f"-ip.bind={LOOPBACK}", "-master.telemetry=false"),
            *("-master.peers=none", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"),
            *("-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"),
            # Every bucket takes several volumes, so the default limit allows only one bucket.
            *("-volume.max=2000", "-master.volumeSizeLimitMB=256"),
            *(f"{flag}={port}" for flag, port in zip(PORT_FLAGS, ports, strict=True)),
        ]
        self._shell = [command[0], "shell", f"-master={LOOPBACK}:{ports[2]}.{ports[3]}"]
        self._syncs = syncs
        super().__init__(endpoint, [Server(command, home)], "/healthz")

    @override
    def configure(self) -> None:
        self.wait_until(self._accepts_writes, "accept a write")
        if self._syncs:
            self.wait_until(self._enables_syncs, "accept the setting for syncs")
        self.wait_until(self._accepts_bursts, "accept concurrent writes")

    def _enables_syncs(self) -> bool:
        done = subprocess.run(
            self._shell,
            input="fs.configure -locationPrefix=/buckets/ -fsync -volumeGrowthCount=2 -apply\n",
            capture_output=True,
            text=True,
            cwd=self.servers[0].home,
            env={"HOME": str(self.servers[0].home)},
            timeout=READY_TIMEOUT_S,
            check=False,
        )
        return bool(re.search(r'"fsync":\s+true', done.stdout))

    def _accepts_bursts(self) -> bool:
        """The first concurrent writes after a start stall for seconds, and some of them fail."""
        s3, bucket = self.store.s3(), self.store.bucket

        def put(number: int) -> None:
            s3.put_object(Bucket=bucket, Key=f"ready-{number}", Body=b"ready")

        try:
            with ThreadPoolExecutor(_BURST_CLIENT_COUNT) as pool:
                list(pool.map(put, range(_BURST_WRITE_COUNT)))
        except BotoCoreError, ClientError:
            return False
        return True

    def _accepts_writes(self) -> bool:
        """Whether the volume server has registered, which the health check does not wait for."""
        try:
            self.store.s3().put_object(Bucket=self.store.bucket, Key="ready", Body=b"ready")
        except BotoCoreError, ClientError, EndpointError:
            return False
        return True
