"""When and how the load balancer moves its clients, over real sockets."""

import asyncio
import subprocess
import sys
from dataclasses import replace

import pytest

from rucket_platform.clients.front_control import write_routing
from rucket_platform.front import handover, regions, steering
from tests.support.polling import wait_until_async
from tests.unit.platform.front.scripted_regions import scripted_lab


@pytest.fixture(autouse=True)
def _short_timers(monkeypatch):
    for name in ("_POLL_S", "_CHECK_PAUSE_S", "_BACKOFF_S"):
        monkeypatch.setattr(steering, name, 0.02)
    monkeypatch.setattr(regions, "_PROBATION_S", 0.0)
    monkeypatch.setattr(handover, "DRAIN_S_MAX", 30.0)
    monkeypatch.setattr(handover, "HOLD_S_MAX", 60.0)


@pytest.fixture
def _no_second_attempt(monkeypatch):
    monkeypatch.setattr(steering, "_BACKOFF_S", 3600.0)
    monkeypatch.setattr(steering, "_CHECK_PAUSE_S", 3600.0)


async def test_a_failover_ends_the_connections_to_a_region_that_still_responds(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front():
        idle = await lab.connect()
        assert await idle.get() == "eu"
        busy = await lab.slow_request(lab.eu)

        await lab.fail_over()

        assert [await idle.receive(), await busy.receive()] == ["closed", "closed"]
        assert await (await lab.connect()).get() == "us"


async def test_clients_return_only_once_the_region_has_their_writes(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front():
        await lab.fail_over()
        lab.eu.is_ready, lab.eu.has_writes = True, False
        await lab.await_waiting("region eu has not caught up")
        client = await lab.connect()
        assert await client.get() == "us"

        lab.eu.has_writes = True

        assert await client.receive() == "closed"
        assert await (await lab.connect()).get() == "eu"
        assert lab.routing.waiting == ""


async def test_clients_do_not_return_during_the_probation(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front(return_after_s=3600):
        await lab.fail_over()
        lab.eu.is_ready = True

        await lab.await_waiting("region eu must stay ready for 3600 s")

        assert await (await lab.connect()).get() == "us"


async def test_running_requests_finish_and_held_requests_reach_the_new_region(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front():
        plain, opaque = await lab.connect(), await lab.connect(is_opaque=True)
        assert [await plain.get(), await opaque.get()] == ["eu", "eu"]
        slow = await lab.slow_request(lab.eu)
        pin = lab.pin("us")
        await lab.await_hold()
        held = plain, opaque, await lab.connect(is_opaque=True)
        for client in held:
            client.send("/held")
        await wait_until_async(lambda: sum(bool(it._buffered) for it in lab.listener._clients) == 3)

        lab.eu.may_respond.set()

        assert await slow.receive() == "eu"
        assert [await client.receive() for client in held] == ["us", "closed", "us"]
        assert "/held" not in lab.eu.paths
        answer = await pin
        assert (answer.active, answer.pinned, answer.interrupted_count) == ("us", "us", 0)


async def test_a_response_during_the_confirmation_needs_another_confirmation(tmp_path):
    """The second response is pending although the node has sent the last data."""
    async with scripted_lab(tmp_path) as lab, lab.front():
        client = await lab.connect(is_opaque=True)
        client.writer.write(b"\x16 / x\r\n\r\n\x16 /slow x\r\n\r\n")
        assert await client.receive() == "eu"
        lab.us.check_count = 0

        async def acknowledge_a_write():
            if lab.us.check_count == 2:
                lab.eu.may_respond.set()
                await client.receive()

        lab.us.before_confirming = acknowledge_a_write

        assert (await lab.pin("us")).active == "us"
        assert lab.us.check_count == 3


@pytest.mark.usefixtures("_no_second_attempt")
async def test_held_requests_continue_if_the_last_writes_do_not_arrive(tmp_path, monkeypatch):
    monkeypatch.setattr(handover, "HOLD_S_MAX", 0.5)
    async with scripted_lab(tmp_path) as lab, lab.front():
        client = await lab.connect(is_opaque=True)
        assert await client.get() == "eu"
        lab.us.check_count = 0

        async def fall_behind():
            lab.us.has_writes = lab.us.check_count == 1
            if lab.us.check_count == 2:
                client.send()

        lab.us.before_confirming = fall_behind
        monkeypatch.setattr("rucket_platform.front.client._QUIET_S", 0.0)

        answer = await lab.pin("us")

        assert "the last writes did not arrive in region us" in answer.refusal
        assert (answer.active, answer.pinned) == ("eu", "")
        assert await client.receive() == "eu"


@pytest.mark.usefixtures("_no_second_attempt")
async def test_a_pin_interrupts_a_request_only_on_demand(tmp_path, monkeypatch):
    monkeypatch.setattr(handover, "DRAIN_S_MAX", 0.1)
    async with scripted_lab(tmp_path) as lab, lab.front():
        slow = await lab.slow_request(lab.eu)

        refused = await lab.pin("us")
        assert lab.listener.busy_count == 1
        done = await lab.pin("us", interrupts=True)

        assert "requests were still running" in refused.refusal
        assert (done.active, done.interrupted_count) == ("us", 1)
        assert await slow.receive() == "closed"


async def test_an_endless_request_delays_a_failback_only_twice(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(handover, "DRAIN_S_MAX", 0.1)
    caplog.set_level("INFO")
    async with scripted_lab(tmp_path) as lab, lab.front():
        await lab.fail_over()
        slow = await lab.slow_request(lab.us)

        lab.eu.is_ready = True

        await lab.await_region("eu")
        assert await slow.receive() == "closed"
        assert "requests were still running" in caplog.text


@pytest.mark.usefixtures("_no_second_attempt")
async def test_only_force_moves_clients_to_a_region_that_lacks_writes(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front():
        lab.us.has_writes = False

        refused, forced = await lab.pin("us"), await lab.pin("us", is_forced=True)

        assert (refused.active, refused.refusal) == ("eu", "region us has not caught up")
        assert (forced.active, forced.refusal) == ("us", "")


async def test_a_pin_survives_a_restart_and_a_failure_of_its_region(tmp_path):
    async with scripted_lab(tmp_path) as lab:
        async with lab.front():
            await lab.pin("us")
        async with lab.front():
            assert await (await lab.connect()).get() == "us"
            lab.us.is_ready = False
            await lab.await_region("eu")
            lab.us.is_ready = True
            await lab.await_region("us")

            assert (await lab.pin("")).pinned == ""
            await lab.await_region("eu")


@pytest.mark.parametrize("has_state", [True, False])
async def test_a_restart_does_not_move_clients_to_a_region_that_lacks_writes(tmp_path, has_state):
    async with scripted_lab(tmp_path) as lab:
        async with lab.front():
            await lab.fail_over()
        lab.eu.is_ready, lab.eu.has_writes = True, False
        if has_state:
            lab.us.has_writes = False  # The regions cannot reach each other.
        else:
            (tmp_path / "routing.json").write_text("{")

        async with lab.front():
            assert await (await lab.connect()).get() == "us"


async def test_clients_never_return_to_a_region_that_cannot_confirm_its_state(tmp_path):
    async with scripted_lab(tmp_path) as lab:
        lab.eu.is_old = lab.us.is_old = True
        async with lab.front():
            assert await (await lab.connect()).get() == "eu"
            await lab.fail_over()
            lab.eu.is_ready = True
            await lab.await_waiting("region eu cannot confirm")
        async with lab.front(return_after_s=0):
            await lab.await_waiting("region eu cannot confirm")

            assert "region eu cannot confirm" in (await lab.pin("eu")).refusal


async def test_a_process_follows_its_standby_and_moves_no_clients_itself(tmp_path):
    program = (
        "import pathlib, sys; from rucket_platform.front.saved_state import SavedState; "
        "state = SavedState(pathlib.Path(sys.argv[1])); print(flush=True); sys.stdin.read()"
    )
    async with scripted_lab(tmp_path) as lab, lab.front():
        standby = await asyncio.create_subprocess_exec(
            sys.executable, "-c", program, tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        await standby.stdout.readline()
        write_routing(tmp_path, replace(lab.routing, active="us"))

        await lab.await_waiting("a second load balancer process is running")
        assert await (await lab.connect()).get() == "us"
        standby.stdin.close()
        await standby.wait()

        await lab.await_region("eu")


async def test_a_pin_is_refused_if_the_clients_fail_over_during_the_switch(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front():
        lab.us.has_writes = False
        pin = lab.pin("us")
        await lab.await_waiting("region us has not caught up")

        await lab.fail_over()

        answer = await pin
        assert "region eu failed" in answer.refusal
        assert (answer.active, answer.pinned) == ("us", "")


async def test_a_failback_needs_the_writes_of_every_region_that_the_clients_used(tmp_path):
    async with scripted_lab(tmp_path, ("eu", "us", "ap")) as lab:
        async with lab.front():
            await lab.fail_over()
            lab.us.is_ready = False
            await lab.await_region("ap")
        lab.eu.is_ready, lab.eu.lacks_writes_of = True, {"us"}

        async with lab.front():
            await wait_until_async(lambda: lab.routing.waiting or lab.routing.active == "eu")
            assert lab.routing.active == "ap"
            await lab.await_waiting("the clients wrote in region us, which is not ready")
            lab.us.is_ready, lab.us.has_writes = True, False
            await lab.await_waiting("region eu has not caught up")

            lab.eu.lacks_writes_of = set()

            await lab.await_region("eu")


async def test_a_region_whose_writes_have_spread_does_not_delay_a_later_move(tmp_path):
    async with scripted_lab(tmp_path, ("eu", "us", "ap")) as lab, lab.front():
        await lab.pin("us")
        await wait_until_async(lambda: not lab.routing.earlier)
        lab.eu.is_ready, lab.regions[2].lacks_writes_of = False, {"eu"}

        answer = await lab.pin("ap")

        assert (answer.active, answer.refusal) == ("ap", "")
