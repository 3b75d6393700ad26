"""Sends requests to the real servers of the aged store, and controls their jobs."""

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.clients.http_load import Request
from loadtests.bench.clients.store import Store
from loadtests.bench.servers.rucket import metric_total
from loadtests.generator.signing import UNSIGNED_PAYLOAD
from rucket.runtime.system import SystemClock
from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from tests.support.clients import client_of
from tests.support.polling import wait_until
from tests.support.server import ROOT

WAIT_S = 3600.0


class Node:
    """A client of one server. In a cluster, the methods for jobs cover all nodes."""

    def __init__(self, server):
        self.server, self.s3 = server, client_of(server)
        keys = ROOT.access_key, ROOT.secret_key
        self.admin = AdminClient(Connection(server.endpoint, server.region, *keys))
        self._store = Store(Endpoint("Rucket", *server.address, *keys))

    def send(self, method, paths, status=200, body=b"", details=lambda _: {}):
        """Sends a request for each path over 16 connections.

        Args:
            details: Returns the `query` and `headers` of a request, given its number.
        """
        sign = self._store.endpoint.signer().head
        options = {"body_sha256": UNSIGNED_PAYLOAD, "body_size": len(body)}
        requests = [
            Request(method, sign(method, path, **options, **details(number)), body, status)
            for number, path in enumerate(paths)
        ]
        self._store.send_all(requests)

    def metric(self, name):
        """Returns the sum of a metric's series, or None."""
        return metric_total(self.server.metrics(), f"rucket_{name}")

    def jobs(self, name=None):
        """Returns the status of each instance of a job, or of all jobs."""
        nodes = self.admin._request("GET", "/jobs")["nodes"]
        found = [job for jobs in nodes.values() for job in jobs or ()]
        return [job for job in found if name in (None, job["name"])]

    def done_count(self, name):
        """Returns the work that a job has done since the servers started."""
        return sum(job["done_count"] for job in self.jobs(name))

    def pause(self, *names, is_paused=True):
        """Pauses or resumes jobs, and waits until they have followed."""
        for name in names:
            self.admin._request("POST", f"/jobs/{name}", {"paused": is_paused})
        wait_until(
            lambda: all(
                (job["state"] == "paused") == is_paused
                for job in self.jobs()
                if job["name"] in names
            ),
            f"{names} have followed",
            WAIT_S,
        )

    def run(self, *names, timeout_s=WAIT_S):
        """Starts jobs, and waits until each instance has succeeded and is idle."""
        since_ms = SystemClock().wall_ms()
        for name in names:
            self.admin._request("POST", f"/jobs/{name}/start", {})
        busy = []

        def are_done():
            jobs = [job for job in self.jobs() if job["name"] in names]
            busy[:] = [job for job in jobs if not _is_done(job, since_ms)]
            return jobs and not busy

        wait_until(are_done, lambda: f"these jobs have finished: {busy}", timeout_s)

    def put_parts(self, bucket, key, source, count):
        """Creates an object whose parts share the data of `source`, and therefore need no space."""
        upload_id = self.s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
        self.send(
            "PUT",
            [f"/{bucket}/{key}"] * count,
            details=lambda number: {
                "query": {"partNumber": str(number + 1), "uploadId": upload_id},
                "headers": {"x-amz-copy-source": f"{bucket}/{source}"},
            },
        )
        etag = self.s3.head_object(Bucket=bucket, Key=source)["ETag"]
        parts = [{"PartNumber": number + 1, "ETag": etag} for number in range(count)]
        self.s3.complete_multipart_upload(
            Bucket=bucket, Key=key, UploadId=upload_id, MultipartUpload={"Parts": parts}
        )


def _is_done(job, since_ms):
    if job["state"] in ("elsewhere", "complete"):
        return True
    if job["name"] == "scrub" and job.get("next_cycle_ms"):  # Its last cycle precedes a restart.
        return True
    is_between_passes = job.get("progress") in (None, 0, 1)
    return (
        (job.get("last_success_ms") or 0) > since_ms
        and is_between_passes
        and job["state"] == "waiting"
    )
