"""A client of the import operations for the bucket `data` of an application in memory."""

import base64
import json

from msgspec.structs import replace

from rucket.ports.index import Table
from rucket.wire.app import make_app
from tests.support.object_import import changes_body, control_body, md5
from tests.unit.in_process_client import Client


class Destination:
    def __init__(self, context):
        self.context, self.pass_id = context, ""
        self.application = make_app(context)

    async def create(self, versioning="Enabled", *, is_locked=False):
        lock = {"x-amz-bucket-object-lock-enabled": "true"} if is_locked else {}
        await self.ok("PUT", "", headers=lock)
        if versioning:
            status = f"<Status>{versioning}</Status>"
            await self.ok(
                "PUT", "?versioning", f"<VersioningConfiguration>{status}</VersioningConfiguration>"
            )
        assert await self.control("begin") == "running"
        return self

    async def send(self, method, target, body=b"", headers=None):
        body = body.encode() if isinstance(body, str) else body
        digest = {"content-md5": base64.b64encode(md5(body).digest()).decode()} if body else {}
        client = Client(self.application, now_ms=self.context.clock.wall_ms())
        return await client.request(method, f"/data{target}", body, digest | (headers or {}))

    async def ok(self, *request, **named):
        response = await self.send(*request, **named)
        assert response.status < 300, response.body
        return response

    async def control(self, action, **fields):
        """Returns the new phase or the error message."""
        body = control_body(action, **{"pass_id": self.pass_id} | fields)
        response = await self.send("POST", "?x-rucket-import", body)
        if response.status != 200:
            return response.xml.findtext("Message")
        state = json.loads(response.body)
        self.pass_id = state["pass_id"]
        return state["phase"]

    async def post(self, body, headers=None):
        return await self.send(
            "POST", f"?x-rucket-import-changes&pass={self.pass_id}", body, headers
        )

    async def apply(self, *changes):
        """Returns the status or error code of each change, or the request's error code."""
        response = await self.post(changes_body(*changes))
        if response.status != 200:
            return response.error_code
        return [each.get("code", each["status"]) for each in json.loads(response.body)]

    async def upload(self, put, pieces):
        query = f"x-rucket-import-upload&pass={self.pass_id}&checksum-algorithm=CRC32"
        upload_id = json.loads((await self.ok("POST", f"/{put.key}?{query}")).body)["upload_id"]
        target = f"/{put.key}?uploadId={upload_id}&partNumber="
        sent = [await self.ok("PUT", f"{target}{n}", piece) for n, piece in enumerate(pieces, 1)]
        return replace(
            put, upload_id=upload_id, piece_etags=[each.headers["etag"] for each in sent]
        )

    async def ids(self, query=""):
        return (await self.ok("GET", f"?versions{query}")).texts("*/VersionId")

    def count(self, table=Table.VERSION_ALIASES):
        return len(self.context.index.scan(table, b"", None, 1000))
