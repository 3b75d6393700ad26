"""A webhook for tests, and a writer that knows which notifications it must cause."""

from __future__ import annotations

import json
import re
from urllib.parse import unquote_plus

from tests.support.stub_server import StubHandler, StubServer


class Receiver(StubServer):
    """Collects messages, or responds with 503 while `is_down`.

    Attributes:
        statuses: The status of the response for each key that is not accepted.
    """

    def __init__(self):
        super().__init__(_Handler)
        self.url += "/"
        self.records = []
        self.messages = []
        self.statuses = {}
        self.authorizations = set()
        self.is_down = False

    def handle_error(self, *_):
        """Ignores the broken connections of killed servers."""


class _Handler(StubHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        message, server = json.loads(self.read_body()), self.server
        key = message["Records"][0]["s3"].get("object", {}).get("key")
        status = 503 if server.is_down else server.statuses.get(key, 200)
        if status == 200:
            server.authorizations.add(self.headers["authorization"])
            server.messages.append(message)
            server.records += message["Records"]
        self.respond(status)

    def do_HEAD(self):
        self.respond(200)


class Writer:
    """Overwrites a few keys in the bucket ``bucket``, each time with different content."""

    def __init__(self):
        self.etags = {}
        self._count = 0

    def write(self, client, count):
        for _ in range(count):
            self._count += 1
            key, body = f"dir/key-{self._count % 7}", str(self._count).encode()
            etag = client.put_object(Bucket="bucket", Key=key, Body=body)["ETag"]
            self.etags.setdefault(key, []).append(etag.strip('"'))

    def is_reported_by(self, records):
        """Whether every write has arrived. The first arrivals of each key must be in order."""
        arrived = {key: {} for key in self.etags}
        for record in list(records):
            described = record["s3"]["object"]
            arrived[unquote_plus(described["key"])][described["eTag"]] = None
        for key, etags in arrived.items():
            assert list(etags) == self.etags[key][: len(etags)], f"{key} has a gap or is reordered"
        return all(len(arrived[key]) == len(etags) for key, etags in self.etags.items())


def notify(client, *target_ids):
    """Creates the bucket ``bucket``, and sends its new objects to targets given as NAME:TYPE."""
    client.create_bucket(Bucket="bucket")
    queues = [
        {"QueueArn": f"arn:minio:sqs::{target}", "Events": ["s3:ObjectCreated:*"]}
        for target in target_ids
    ]
    client.put_bucket_notification_configuration(
        Bucket="bucket", NotificationConfiguration={"QueueConfigurations": queues}
    )


def metric(server, name, target_id):
    """Returns the value of ``rucket_notification_NAME`` for a target, or 0 if it is missing."""
    pattern = rf'^rucket_notification_{name}{{[^}}]*target="{target_id}"[^}}]*}} (\S+)'
    found = re.search(pattern, server.metrics(), re.MULTILINE)
    return float(found[1]) if found else 0.0
