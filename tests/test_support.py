"""A fault in the shared polling or the stub server could let many other tests pass wrongly."""

import asyncio

import httpx
import pytest

from tests.support.polling import wait_until, wait_until_async
from tests.support.stub_server import StubHandler, StubServer


def test_polling_returns_the_first_true_result():
    assert wait_until(iter([None, "", "leader", "other"]).__next__) == "leader"


@pytest.mark.parametrize("description", ["a leader", lambda: "a leader"])
def test_polling_fails_with_the_description_after_the_timeout(description):
    with pytest.raises(AssertionError, match=r"not within 0\.02 s: a leader"):
        wait_until(lambda: False, description, timeout_s=0.02)


def test_polling_retries_only_the_listed_exceptions():
    with pytest.raises(IndexError):
        wait_until([].pop, retry_on=KeyError)
    with pytest.raises(AssertionError) as timeout:
        wait_until([].pop, timeout_s=0.02, retry_on=IndexError)

    assert isinstance(timeout.value.__context__, IndexError)


async def test_asynchronous_polling_lets_the_event_loop_run():
    done = []
    asyncio.get_running_loop().call_soon(done.append, "callback")

    assert await wait_until_async(lambda: done) == ["callback"]
    with pytest.raises(AssertionError, match="not within"):
        await wait_until_async(lambda: False, timeout_s=0.02)


def test_a_stub_server_responds_until_its_block_ends():
    class Echo(StubHandler):
        def do_POST(self):
            self.respond_json(201, self.read_body().decode())

    with StubServer(Echo) as server:
        response = httpx.post(server.url, content=b"text", trust_env=False)

    assert (response.status_code, response.json()) == (201, "text")
    assert server.socket.fileno() == -1
