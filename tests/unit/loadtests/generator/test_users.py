"""The simulated users name each fault, and accept every correct response."""

from contextlib import closing

import gevent
import pytest

from loadtests.generator.engine import Engine
from loadtests.generator.meter import RequestFailed
from loadtests.generator.users import MixUser
from loadtests.generator.verification import WrongBytesError, verify_listing

ERROR = b"<Error><Code>InternalError</Code></Error>"
OK = b"HTTP/1.1 200 OK\r\n"


@pytest.fixture
def user(context_for):
    """A user that has written key 0 once."""
    with closing(MixUser(context_for(mix="delete=1,put=1"))) as found:
        found.write(found.work.keys.add())
        yield found


@pytest.mark.parametrize(
    ("fault", "name"),
    [
        (lambda request, _: request.respond(500, ERROR), "InternalError$"),
        (lambda request, _: request.respond(200, ERROR), "InternalError in a 200 response"),
        (lambda request, _: request.respond(404), "missing object"),
        (lambda request, _: request.respond(200), "truncated body"),
        (lambda request, body: request.respond(200, body[:-1]), "truncated body"),
        (lambda request, body: request.respond(200, body + b"x"), "corrupt body.* byte 1024"),
        (lambda request, body: request.respond(200, body[::-1]), "corrupt body.* byte 0"),
        (lambda request, _: request.send_and_close(b""), "LostResponse"),
        (lambda request, _: request.send_and_close(b"nonsense"), "MalformedResponse"),
        (
            lambda request, _: request.send_and_close(OK + b"content-length: 9\r\n\r\n"),
            "TruncatedBody",
        ),
    ],
)
def test_a_faulty_read_is_named_and_not_retried(store, user, fault, name):
    store.intercept = lambda request: fault(request, store.objects[request.key])
    with pytest.raises(RequestFailed, match=name):
        user.check(0)
    assert store.count("GET") == 1
    assert user.work.meter.recording.totals(-1)["GetObject (check)"].errors.total() == 1


@pytest.mark.parametrize(
    "template",
    [
        OK + b"\r\n%b",
        OK + b"Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n400\r\n%b\r\n0\r\n\r\n",
        b"HTTP/1.1 100 Continue\r\n\r\n" + OK + b"\r\n%b",
        b"HTTP/1.0 200 OK\r\nContent-Length: 1024\r\n\r\n%b",
    ],
)
def test_every_http_framing_is_accepted(store, user, template):
    store.intercept = lambda request: request.send_and_close(template % store.objects[request.key])
    user.check(0)
    user.check(0)
    assert user.work.meter.recording.verified_reads == 2


def test_a_dropped_overwrite_is_wrong_data(store, user):
    store.intercept = lambda request: request.command == "PUT" and request.respond(200)
    user.write(0)
    with pytest.raises(RequestFailed, match=r"dropped write.* write 1 instead of write 2"):
        user.check(0)


def test_a_dropped_delete_is_wrong_data(store, user):
    store.intercept = lambda request: request.command == "DELETE" and request.respond(204)
    with pytest.raises(RequestFailed, match="dropped delete"):
        user.operate()


def test_a_failed_write_may_take_effect_after_a_later_write(store, user):
    delayed = {}

    def fail(request):
        delayed[request.key] = request.body
        return request.respond(200, ERROR)

    store.intercept = fail
    with pytest.raises(RequestFailed, match="in a 200 response"):
        user.write(0)
    store.intercept = lambda _: False
    user.check(0)
    user.write(0)
    store.objects.update(delayed)
    user.check(0)
    assert user.work.meter.recording.verified_reads == 2


def test_a_server_may_close_the_connection_after_refusing_an_upload(store, user):
    refusal = b"HTTP/1.1 412 Precondition Failed\r\ncontent-length: 0\r\n\r\n"
    store.intercept = lambda request: request.command == "PUT" and request.send_and_close(refusal)
    with pytest.raises(RequestFailed, match="412"):
        user.write(0)
    user.check(0)
    assert user.work.meter.recording.verified_reads == 1


def test_the_session_token_is_signed(store, user):
    headers = {}
    store.intercept = lambda request: headers.update(request.headers)
    user.check(0)
    assert headers["x-amz-security-token"] == "token"
    assert "x-amz-security-token" in headers["authorization"]


def operate(work, count):
    with closing(MixUser(work)) as user:
        for _ in range(count):
            user.operate()


def test_the_mixed_profile_has_its_documented_share_of_writes(store, context_for):
    work = context_for(profile="mixed", sizes="100", objects=20)
    Engine(work).preload()
    operate(work, 200)
    assert store.count("PUT") - 20 == pytest.approx(50, abs=2)
    assert len(store.objects) in (19, 20)


def test_concurrent_operations_on_hot_keys_raise_no_false_alarm(context_for):
    mix = "get=9,range=9,head=9,put=9,delete=5,list=3,create=1"
    work = context_for(mix=mix, sizes="1..3000", objects=3, popularity="zipf:2")
    Engine(work).preload()
    gevent.joinall([gevent.spawn(operate, work, 100) for _ in range(8)], raise_error=True)
    assert work.meter.recording.verified_reads > 0


@pytest.mark.parametrize(
    ("listed", "reason"),
    [("b", "a is not listed"), ("ac", "never written"), ("ba", "order"), ("aa", "repeated")],
)
def test_a_wrong_listing_is_named(listed, reason):
    with pytest.raises(WrongBytesError, match=reason):
        verify_listing("run/", list(listed), required={"a"}, allowed={"a", "b"})
