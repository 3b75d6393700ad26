"""Each client finishes work that takes a minute at its bucket's limit, within 15% of that time.

The tests mostly wait, so many can run at once. Each test prints its time and its refusals.
"""

import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.clients.locked_environments import AWS_SDK_JAVA_2, RCLONE
from tests.minio.programs import conda_program
from tests.support.raw_http import RawClient
from tests.support.server import ROOT, RucketProcess

pytestmark = pytest.mark.clients

HERE = Path(__file__).parent
KIB, MIB = 1024, 1024 * 1024
WORK_S = 60
# DuckDB's wheels lack httpfs, which they would download at run time.
DUCKDB_PACKAGES = ("python-duckdb=1.5.1", "duckdb-extension-httpfs=1.5.1")


class Work(NamedTuple):
    """`threads` files move at once. Each file needs `requests` requests under a request limit."""

    client: str
    direction: str
    count: int
    size_bytes: int
    threads: int
    requests: int = 0

    @property
    def limit(self):
        kind = "write" if self.direction == "upload" else "read"
        name = f"{kind}_{'requests' if self.requests else 'bytes'}_per_s"
        return {name: round(self.count * (self.requests or self.size_bytes) / WORK_S)}

    def __str__(self):
        return f"{self.client}-{self.direction}-{self.count}x{self.size_bytes // KIB}KiB"


WORK = (
    Work("boto3", "upload", 1, 80 * MIB, 1),
    Work("boto3", "download", 1, 80 * MIB, 1),
    Work("boto3", "upload", 600, KIB, 10, requests=1),
    Work("crt", "upload", 3, 8 * MIB, 3),
    Work("crt", "upload", 1, 160 * MIB, 1),
    Work("crt", "download", 1, 160 * MIB, 1),
    Work("crt", "upload", 600, KIB, 25, requests=1),
    Work("java", "upload", 3, 8 * MIB, 3),
    Work("java", "upload", 12, 4 * MIB, 12),
    Work("java", "download", 32, MIB, 32),
    Work("java", "download", 600, KIB, 32, requests=1),
    Work("rclone", "upload", 4, 6 * MIB, 4),
    Work("rclone", "download", 4, 6 * MIB, 4),
    Work("rclone", "upload", 600, KIB, 4, requests=1),
    Work("duckdb", "download", 24, MIB, 16),
    Work("duckdb", "download", 600, KIB, 16, requests=1),
)


def command_for(work, provide_client):
    arguments = [work.direction, "limited", str(work.count), str(work.threads)]
    match work.client:
        case "java":
            return [*provide_client(AWS_SDK_JAVA_2)[:-1], HERE / "Transfers.java", *arguments]
        case "rclone":
            remote = ":s3,provider=Other,env_auth:limited"
            paths = ["files", remote] if work.direction == "upload" else [remote, "copies"]
            return [*provide_client(RCLONE), "copy", *paths]
        case "duckdb":
            python = conda_program("python", *DUCKDB_PACKAGES)
            return [python, HERE / "transfers.py", work.client, *arguments]
    return [sys.executable, HERE / "transfers.py", work.client, *arguments]


def send(server, method, target, body=b""):
    with RawClient(server.endpoint, server.region, ROOT) as client:
        assert client.request(method, target, body=body).status == 200


@pytest.mark.parametrize("work", WORK, ids=str)
def test_a_client_runs_at_its_limit(work, provide_client, home, tmp_path):
    command = command_for(work, provide_client)
    data = b"n,text\n" + b"1,%s\n" % (b"x" * 61) * (work.size_bytes // 64 - 1)
    (home / "files").mkdir()
    with RucketProcess(tmp_path, {"server": {"workers": 2}}) as server:
        send(server, "PUT", "/limited")
        for number in range(work.count):
            (home / "files" / f"{number}.csv").write_bytes(data)
            if work.direction == "download":
                send(server, "PUT", f"/limited/{number}.csv", data)
        limit = json.dumps(work.limit).encode()
        send(server, "PUT", "/_admin/v1/buckets/limited/rate-limits", limit)
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "AWS_ENDPOINT_URL": server.endpoint,
            "AWS_REGION": server.region,
            "AWS_ACCESS_KEY_ID": ROOT.access_key,
            "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
            "AWS_EC2_METADATA_DISABLED": "true",
            "RCLONE_S3_ENDPOINT": server.endpoint,
        }
        started_s = time.perf_counter()
        result = subprocess.run(
            command, cwd=home, env=environment, capture_output=True, text=True, check=False
        )
        elapsed_s = time.perf_counter() - started_s
        assert result.returncode == 0, result.stderr[-3000:]
        refused = re.findall(r"^rucket_rate_limit_refused.* (\S+)$", server.metrics(), re.MULTILINE)
    duration_s = float(result.stdout or elapsed_s)
    sys.stdout.write(f"{work}: {duration_s:.1f} s, {sum(map(float, refused)):.0f} refusals\n")
    assert WORK_S / 1.1 <= duration_s <= WORK_S * 1.15
