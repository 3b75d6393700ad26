"""What a request costs a cluster, from what strace writes down."""

from pathlib import Path

import pytest

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.gates.request_limits import find_violations, read_limits, write_limits
from loadtests.bench.gates.system_calls import Destination, SystemCall, read_calls
from loadtests.bench.request_budget import ALL, CALLS, SYNCS, WRITTEN, RequestStart, count

TRACE = """\
17 10.1 write(45<TCP:[127.0.0.1:7001->127.0.0.1:51234]>, ""..., 97) = 97
18 10.2 read(25<UNIX-STREAM:[123->124]>,  <unfinished ...>
17 10.3 writev(38<TCP:[127.0.0.1:9000->127.0.0.1:5]>, [{iov_base=""..., iov_len=5}], 1) = 5
18 10.4 <... read resumed>""..., 256000) = 13
17 10.5 write(9<UNIX-STREAM:[124->123,"/run/node.sock"]>, ""..., 8) = -1 EAGAIN (No such luck)
17 10.6 fdatasync(7</data/wal/1.wal>) = 0
19 10.7 <... futex resumed>) = 0
17 10.8 --- SIGCHLD {si_signo=SIGCHLD} ---
18 10.9 read(25<UNIX-STREAM:[123->124]>,  <unfinished ...>
"""
CLIENT_PORT = 9000


def test_calls_are_read_with_where_they_lead() -> None:
    """Also those that others come in between of."""
    calls = list(read_calls(TRACE.splitlines()))

    assert [
        (call.thread, call.name, call.result, call.destination(CLIENT_PORT)) for call in calls
    ] == [
        (17, "write", 97, Destination.NODE),
        (17, "writev", 5, Destination.CLIENT),
        (18, "read", 13, None),
        (17, "write", 0, Destination.PROCESS),
        (17, "fdatasync", 0, None),
    ]
    assert [calls[2].at_s, calls[4].target] == [10.2, "/data/wal/1.wal"]


def test_what_happens_now_and_then_doesnt_count() -> None:
    """Of three requests, one meets a flush of the index. Other threads are somebody else's."""
    node = "TCP:[127.0.0.1:7001->127.0.0.1:51234]"
    calls = [SystemCall(17, at_s, "write", node, 10) for at_s in (1.1, 2.1, 3.1, 4.1)]
    calls += [SystemCall(18, 2.5, "fsync", "/data/index.db")] * 5
    calls += [SystemCall(99, at_s, "read", "") for at_s in (1.2, 2.2, 3.2)]
    moments = [
        RequestStart("GET", 1.0),
        RequestStart("GET", 2.0),
        RequestStart("GET", 3.0),
        RequestStart("", 4.0),
    ]

    budget = count(calls, moments, {17: "gateway", 18: "node"}, CLIENT_PORT)

    assert {name: costs[SYNCS] for name, costs in budget["GET"].items()} == {
        "gateway": 0,
        "node": 0,
        ALL: 0,
    }
    assert [budget["GET"][ALL][column] for column in (CALLS, Destination.NODE, WRITTEN)] == [
        1,
        1,
        10,
    ]


def test_a_request_that_costs_more_than_it_may_is_named(tmp_path: Path) -> None:
    """One call more is nothing, for where there are few that would be a large share."""
    limits = tmp_path / "limits.json"
    write_limits(limits, {"GET": {"messages": 2, "calls": 20}})

    assert not find_violations({"GET": {"messages": 3, "calls": 25}}, read_limits(limits), 0.25)
    assert find_violations({"GET": {"messages": 4, "calls": 25}}, read_limits(limits), 0.25) == [
        "GET is over budget: measured 4.0 messages, but the limit is 2.0"
    ]


def test_a_file_without_limits_is_refused(tmp_path: Path) -> None:
    """The message names it."""
    other = tmp_path / "other.json"
    other.write_text("[]")

    with pytest.raises(EndpointError, match=r"other\.json"):
        read_limits(other)
