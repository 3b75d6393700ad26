"""The application as a whole: which operation a request is for, and what happens to its body."""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import replace

import pytest

from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, SETTINGS
from tests.unit.in_process_client import Client, Transfer
from tests.unit.wire.app_setting import Setting

MIB = 1024 * 1024


class TestRouting:
    """Which operation a request becomes."""

    @pytest.mark.parametrize(
        ("method", "target", "code"),
        [
            ("GET", "/bucket/key?torrent", "NotImplemented"),
            ("POST", "/bucket/key?select&select-type=2", "NotImplemented"),
            ("PUT", "/bucket/key?annotationName=n", "NotImplemented"),
            ("PUT", "/bucket/key?%61nnotation&annotationName=n", "NotImplemented"),
            ("PUT", "/bucket/key?versioning", "NotImplemented"),
            ("DELETE", "/bucket/key?lifecycle=", "NotImplemented"),
            ("PUT", "/bucket?partNumber=1&uploadId=x", "NotImplemented"),
            ("DELETE", "/bucket?versionId=null", "NotImplemented"),
            ("POST", "/bucket", "PreconditionFailed"),
            ("POST", "/bucket/key", "MethodNotAllowed"),
            ("PUT", "/", "MethodNotAllowed"),
            ("PATCH", "/bucket/key", "MethodNotAllowed"),
            ("GET", "/bucket?acl&policy", "InvalidArgument"),
            ("PUT", "/bucket/key?partNumber=1", "InvalidArgument"),
            ("PUT", "/bucket/key?uploadId=x", "InvalidArgument"),
            ("GET", "/bucket/key?versionId=abc", "InvalidArgument"),
            ("DELETE", "/bucket/key?versionId=abc", "InvalidArgument"),
        ],
    )
    async def test_what_we_lack_never_falls_through(
        self, method: str, target: str, code: str
    ) -> None:
        """A subresource or parameter that isn't served changes nothing."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"bytes")
        committed = len(setting.node.commits.commands)

        answer = await setting.alice.request(method, target)

        assert answer.error_code == code
        assert len(setting.node.commits.commands) == committed

    @pytest.mark.parametrize("subresource", ["acl", "tagging", "renameObject"])
    async def test_only_objects_and_parts_are_copies(self, subresource: str) -> None:
        """A source of a copy means nothing elsewhere, and breaks nothing."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"bytes")

        answer = await setting.alice.request(
            "PUT", f"/bucket/key?{subresource}", b"", {"x-amz-copy-source": "/bucket/key"}
        )

        assert answer.status in {200, 400}
        assert not setting.records.crashes

    @pytest.mark.parametrize("target", ["/", "/bucket", "/bucket/key"])
    @pytest.mark.parametrize("method", ["GET", "HEAD", "PUT", "POST", "DELETE"])
    @pytest.mark.parametrize("query", ["somethingnew", "somethingnew=", "v=2&some%74hingnew"])
    async def test_a_name_that_nobody_knows_is_an_operation(
        self, method: str, target: str, query: str
    ) -> None:
        """S3 names its new operations by parameters without a value."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"bytes")
        committed = len(setting.node.commits.commands)

        answer = await setting.alice.request(method, f"{target}?{query}")

        assert answer.status == 501
        assert setting.records.reports[-1].error_code == "NotImplemented"
        assert len(setting.node.commits.commands) == committed

    @pytest.mark.parametrize("query", ["1766304000", "v2", "20261221-1.3", "v=2&5f3a"])
    async def test_a_browser_may_be_told_to_load_anew(self, query: str) -> None:
        """Many pages write a number or a hash behind the address of an image."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"bytes")

        read = await setting.alice.request("GET", f"/bucket/key?{query}")
        written = await setting.alice.request("PUT", f"/bucket/key?{query}", b"others")

        assert (read.body, written.status) == (b"bytes", 501)

    @pytest.mark.parametrize(
        ("method", "target"),
        [
            ("PUT", "/bucket/key?x-id=PutObject"),
            ("PUT", "/bucket/key?v=2"),
            ("GET", "/bucket/key?x-id=GetObject&v=2&session=abc"),
            ("GET", "/bucket/key?response-content-type=&versionId=null"),
            ("GET", "/bucket?prefix=&delimiter=&marker=&encoding-type=&max-keys="),
            ("GET", "/bucket?list-type=2&start-after=&fetch-owner=&metadata=true"),
            ("GET", "/bucket?versions&key-marker=&delimiter="),
            ("GET", "/bucket?uploads=&key-marker=&upload-id-marker=&max-uploads="),
            ("GET", "/?prefix=&continuation-token=&x-id=ListBuckets"),
            ("GET", "/?"),
            ("GET", "/?&=&"),
        ],
    )
    async def test_parameters_that_say_nothing_are_fine(self, method: str, target: str) -> None:
        """Known ones may be empty, and unknown ones may have a value."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"bytes")

        assert (await setting.alice.request(method, target)).status == 200

    @pytest.mark.parametrize(
        ("subresource", "code"),
        [
            ("policy", "NoSuchBucketPolicy"),
            ("lifecycle", "NoSuchLifecycleConfiguration"),
            ("cors", "NoSuchCORSConfiguration"),
            ("tagging", "NoSuchTagSet"),
            ("encryption", "ServerSideEncryptionConfigurationNotFoundError"),
            ("object-lock", "ObjectLockConfigurationNotFoundError"),
            ("website", "NoSuchWebsiteConfiguration"),
            ("publicAccessBlock", "NoSuchPublicAccessBlockConfiguration"),
            ("ownershipControls", "OwnershipControlsNotFoundError"),
            ("replication", "ReplicationConfigurationNotFoundError"),
            ("inventory&id=weekly", "NoSuchConfiguration"),
        ],
    )
    async def test_configurations_that_no_bucket_has(self, subresource: str, code: str) -> None:
        """The owner is told that there is none; others are told nothing."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")

        mine = await setting.alice.request("GET", f"/bucket?{subresource}")
        other = await setting.bob.request("GET", f"/bucket?{subresource}")

        assert (mine.status, mine.error_code) == (404, code)
        assert (other.status, other.error_code) == (403, "AccessDenied")

    @pytest.mark.parametrize(
        ("subresource", "root"),
        [
            ("versioning", "VersioningConfiguration"),
            ("logging", "BucketLoggingStatus"),
            ("notification", "NotificationConfiguration"),
            ("requestPayment", "RequestPaymentConfiguration"),
            ("accelerate", "AccelerateConfiguration"),
            ("inventory", "ListInventoryConfigurationsResult"),
            ("location", "LocationConstraint"),
            ("acl", "AccessControlPolicy"),
        ],
    )
    async def test_configurations_that_every_bucket_has(self, subresource: str, root: str) -> None:
        """These are answered with the state of a bucket that was never configured."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")

        answer = await setting.alice.request("GET", f"/bucket?{subresource}")

        assert (answer.status, answer.xml.tag) == (200, root)

    @pytest.mark.parametrize(
        ("headers", "code"),
        [
            ({"x-amz-acl": "everybody"}, "InvalidArgument"),
            ({"x-amz-grant-read": "id=1"}, "InvalidArgument"),
            ({"x-amz-server-side-encryption": "AES256"}, "NotImplemented"),
            ({"x-amz-object-lock-mode": "GOVERNANCE"}, "InvalidArgument"),
            ({"x-amz-website-redirect-location": "a.html"}, "InvalidRedirectLocation"),
            ({"x-amz-write-offset-bytes": "1"}, "NotImplemented"),
            ({"x-amz-object-lock-event-hold": "ON"}, "NotImplemented"),
            ({"x-amz-server-side-encryption-something": "new"}, "NotImplemented"),
            ({"x-amz-grant-full_control": "id=1"}, "NotImplemented"),
            ({"x-amz-if-match-initiated-time": "Wed, 01 Jan 2025 00:00:00 GMT"}, "NotImplemented"),
            ({"x-amz-storage-class": "GLACIER"}, "InvalidStorageClass"),
        ],
        ids=lambda value: next(iter(value)) if isinstance(value, dict) else value,
    )
    async def test_headers_that_ask_for_what_we_lack_are_refused(
        self, headers: dict[str, str], code: str
    ) -> None:
        """A 200 would let the client believe that it got what it asked for."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")

        answer = await setting.alice.request("PUT", "/bucket/key", b"bytes", headers)

        assert answer.error_code == code

    async def test_headers_that_ask_for_what_is_the_case_are_fine(self) -> None:
        """A private object of class STANDARD is what everybody gets."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        headers = {"x-amz-acl": "private", "x-amz-storage-class": "STANDARD"}

        answer = await setting.alice.request("PUT", "/bucket/key", b"bytes", headers)

        assert answer.status == 200

    async def test_each_answer_about_a_bucket_says_where_it_is(self) -> None:
        """Refusals as well, and those that have no body; what is about no bucket says nothing."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        nowhere = {"authorization": "AWS4-HMAC-SHA256 Credential=A/20230101/mars-1/s3/aws4_request"}
        answers = [
            await setting.alice.request("PUT", "/bucket/key", b"bytes"),
            await setting.alice.request("GET", "/bucket/key"),
            await setting.alice.request("HEAD", "/bucket/nothing"),
            await setting.alice.request("HEAD", "/bucket/key?somethingnew"),
            await setting.nobody.request("HEAD", "/bucket", headers=nowhere),
        ]

        regions = [answer.headers["x-amz-bucket-region"] for answer in answers]
        assert regions == ["us-east-1"] * len(answers)
        assert "x-amz-bucket-region" not in (await setting.alice.request("GET", "/")).headers

    async def test_a_preflight_is_answered_without_a_signature(self) -> None:
        """No bucket allows other origins yet."""
        setting = Setting()
        incomplete = await setting.nobody.request("OPTIONS", "/bucket/key")
        complete = await setting.nobody.request(
            "OPTIONS",
            "/bucket/key?X-Amz-Signature=x",
            headers={"origin": "https://a", "access-control-request-method": "GET"},
        )

        assert (incomplete.status, complete.status) == (400, 403)


class TestBodies:
    """What happens to the bytes that a client sends."""

    async def test_an_unauthorised_body_is_not_read_before_the_answer(self) -> None:
        """A client that waits for 100 Continue gets its answer instead."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        transfer = Transfer(deque([b"x" * 100]))

        await setting.bob.exchange(
            "PUT", "/bucket/key", transfer, b"x" * 100, {"expect": "100-continue"}
        )

        assert transfer.answer().error_code == "AccessDenied"
        assert transfer.received_count == 0

    async def test_the_rest_of_a_body_is_read_before_an_early_answer(self) -> None:
        """Otherwise the server would close the connection under the client."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        transfer = Transfer(deque([b"x" * MIB] * 3))

        await setting.bob.exchange("PUT", "/bucket/key", transfer, b"x" * 3 * MIB, {})

        answer = transfer.answer()
        assert answer.error_code == "AccessDenied"
        assert answer.is_complete
        assert transfer.received_count == 3

    @pytest.mark.thorough
    @pytest.mark.parametrize(
        ("headers", "read_count"),
        [({}, 0), ({"content-length": "0", "transfer-encoding": "chunked"}, 16)],
        ids=["announced", "unannounced"],
    )
    async def test_an_endless_body_is_not_read_to_its_end(
        self, headers: dict[str, str], read_count: int
    ) -> None:
        """Too much isn't begun with; who doesn't say how much is cut off."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        transfer = Transfer(deque([b"x" * MIB] * 40))

        await setting.bob.exchange("PUT", "/bucket/key", transfer, b"x" * 40 * MIB, headers)

        assert transfer.answer().is_complete
        assert transfer.received_count == read_count

    async def test_a_client_that_leaves_mid_body_stores_nothing(self) -> None:
        """A broken upload is IncompleteBody, quietly."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        transfer = Transfer(deque([b"x" * 50, None]))

        await setting.alice.exchange("PUT", "/bucket/key", transfer, b"x" * 100, {})

        assert setting.records.reports[-1].error_code == "IncompleteBody"
        assert not setting.records.crashes
        assert (await setting.alice.request("GET", "/bucket/key")).status == 404

    async def test_a_client_that_sends_nothing_times_out(self) -> None:
        """An idle upload is RequestTimeout."""
        setting = Setting()
        gateway = setting.node.with_settings(replace(SETTINGS, body_idle_timeout_s=0.01))
        client = Client(make_app(gateway), ALICE)
        await client.request("PUT", "/bucket")
        transfer = Transfer(deque([b"x" * 50]), ends=False)

        await client.exchange("PUT", "/bucket/key", transfer, b"x" * 100, {})

        assert transfer.answer().error_code == "RequestTimeout"

    async def test_an_answer_to_a_body_that_was_not_asked_for_says_that_it_is_the_last(
        self,
    ) -> None:
        """The HTTP server can't go on behind a body that doesn't come; the client must know."""
        setting = Setting()
        transfer = Transfer(deque(), ends=False)
        headers = {"expect": "100-continue", "content-length": "100"}

        await setting.alice.exchange("PUT", "/no-bucket/key", transfer, b"x" * 100, headers)

        assert transfer.answer().error_code == "NoSuchBucket"
        assert transfer.answer().headers["connection"] == "close"

    async def test_requests_that_are_turned_away_take_no_place(self) -> None:
        """While one more than may be in flight sends its body to nobody, others are served as soon
        as there is room.
        """
        setting = Setting()
        settings = replace(SETTINGS, requests_in_flight_max=1)
        client = Client(make_app(setting.node.with_settings(settings)), ALICE)
        await client.request("PUT", "/bucket")
        first, second = Transfer(deque([b"x"]), ends=False), Transfer(deque([b"x"]), ends=False)
        writing = asyncio.ensure_future(
            client.exchange("PUT", "/bucket/key", first, b"x" * 100, {})
        )
        while not first.received_count:
            await asyncio.sleep(0)
        refusing = asyncio.ensure_future(
            client.exchange("PUT", "/bucket/key", second, b"x" * 100, {})
        )
        while not second.received_count:
            await asyncio.sleep(0)
        writing.cancel()
        await asyncio.wait({writing})

        assert (await client.request("GET", "/bucket/key")).status == 404
        assert not refusing.done()
        refusing.cancel()
        await asyncio.wait({refusing})

    async def test_a_connection_too_many_is_told_so_and_closed(self) -> None:
        """SlowDown, and the last answer on its connection; health is answered all the same."""
        setting = Setting()
        client = Client(setting.alice.application, ALICE, is_one_too_many=True)

        refused = await client.request("GET", "/")
        health = await client.request("GET", "/minio/health/live")

        assert (refused.status, refused.error_code) == (503, "SlowDown")
        assert refused.headers["connection"] == "close"
        assert health.status == 200

    @pytest.mark.parametrize(
        ("headers", "code"),
        [
            ({"content-md5": "AAAAAAAAAAAAAAAAAAAAAA=="}, "BadDigest"),
            ({"content-md5": "nonsense"}, "InvalidDigest"),
            ({"content-md5": ""}, "InvalidDigest"),
            ({"x-amz-content-sha256": "0" * 64}, "XAmzContentSHA256Mismatch"),
            ({"x-amz-checksum-crc32": "AAAAAA=="}, "BadDigest"),
            ({"content-length": str(6 * 1024**3)}, "EntityTooLarge"),
        ],
        ids=["wrong-md5", "no-md5", "empty-md5", "wrong-sha256", "wrong-crc32", "too-large"],
    )
    async def test_a_body_that_is_not_what_was_promised_is_refused(
        self, headers: dict[str, str], code: str
    ) -> None:
        """Nothing is committed before the body has been verified."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        committed = len(setting.node.commits.commands)

        answer = await setting.alice.request("PUT", "/bucket/key", b"bytes", headers)

        assert answer.error_code == code
        assert len(setting.node.commits.commands) == committed

    async def test_a_large_object_comes_back_as_it_went(self) -> None:
        """A body of several pieces is stored and streamed."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        body = bytes(range(256)) * 4096 * 5

        put = await setting.alice.request("PUT", "/bucket/key", body)
        got = await setting.alice.request("GET", "/bucket/key")

        assert put.status == 200
        assert (got.status, got.body == body) == (200, True)
        assert got.headers["content-length"] == str(len(body))
        assert got.is_complete

    @pytest.mark.thorough
    async def test_a_client_that_leaves_while_reading_is_noticed(self) -> None:
        """Nobody goes on reading an object for a client who has left."""
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"x" * 40 * MIB)
        transfer = Transfer(deque(), sent_count_max=3)

        await setting.alice.exchange("GET", "/bucket/key", transfer, b"", {})

        report = setting.records.reports[-1]
        assert report.error_code == "ClientDisconnected"
        assert report.response_bytes < 40 * MIB
        assert not setting.records.crashes
