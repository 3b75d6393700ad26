"""A region that says of replication what a test wants, one answer after the other."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from rucket_platform.substrates.site_files import Claim, write_claim
from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer
from tests.support.toml_text import to_toml


def other(**changes: Any) -> dict[str, Any]:
    """Another region, as one that sends it what is new sees it."""
    return {
        "name": "us-east-1",
        "state": "following",
        "reason": "",
        "lag_s": 0,
        "waiting_records": 0,
        "waiting_bytes": 0,
        "sent_objects": 100,
        "clock_ahead_ms": 3,
        **changes,
    }


def status(*others: dict[str, Any], is_joined: bool = True) -> dict[str, Any]:
    """What `GET /_geo/status` answers."""
    return {
        "region": "eu-central-1",
        "is_joined": is_joined,
        "conflict_count": 2,
        "regions": list(others),
    }


def compared(
    geo_status: dict[str, Any], result: str | None, checked_mib: int = 0
) -> dict[str, Any]:
    """Return a response of `GET /_geo/verify` with the same result for every peer."""
    names = [peer["name"] for peer in geo_status["regions"]]
    progress = {"checked_bytes": checked_mib * 2**20, "total_bytes": 10 * 2**20, "lost": 0}
    return {
        "regions": [{"name": name, "result": result} for name in names],
        "data": [{"name": name, **progress} for name in names],
    }


@contextmanager
def answering(
    *answers: dict[str, Any],
    buckets: tuple[str, ...] = (),
    comparison: str | None = "equal",
    polls: tuple[tuple[int, dict[str, Any]], ...] = (),
) -> Iterator[str]:
    """The endpoint of a region that gives `answers` in turn, the last one again and again.

    It had `buckets` before it knew of others. `comparison` is the result of comparing it with each
    peer, or None for a release that cannot compare regions. `polls` has the status and body of each
    response that precedes this result.
    """
    left, pending = list(answers), iter(polls)

    class Region(StubHandler):
        def do_GET(self) -> None:
            if self.path == "/_geo/verify?token=1":
                self.respond_json(*next(pending, (200, compared(left[-1], comparison))))
                return
            if self.path == "/_geo/status":
                self.respond_json(200, left.pop(0) if len(left) > 1 else left[0])
            else:
                self.respond(200 if "health" in self.path else 404)

        def do_POST(self) -> None:
            self.read_body()
            is_known = self.path == "/_geo/join" or (comparison and self.path == "/_geo/verify")
            self.respond_json(
                200 if is_known else 404, {"buckets": buckets, "users": [], "token": "1"}
            )

    with StubServer(Region) as server:
        yield server.url


def write_settings(region: Path, endpoint: str, **more: Any) -> None:
    """Leave a node's settings where its deployment would."""
    (region / "eu-1").mkdir(parents=True)
    settings = {
        "server": {"bind": endpoint.removeprefix("http://"), "region": "eu-central-1"},
        "auth": {"access_key": "root", "secret_key": "hush"},
        "storage": {"data_dir": str(region / "eu-1" / "data")},
        "metrics": {"port": 9001},
        **more,
    }
    (region / "eu-1" / "rucket.toml").write_text(to_toml(settings))


def write_failed_start(region: Path, *, expects_data: bool = False) -> None:
    """Leave the files of a node that has no data, as after a failure of its first start."""
    (port,) = free_ports(1)
    write_settings(region, f"http://127.0.0.1:{port}", geo={"secret": "s"})
    claim = Claim(
        format_version=1,
        deployment="1",
        state="2",
        title="test",
        status="stopped",
        expects_data=expects_data,
    )
    write_claim(str(region / "eu-1"), None, claim)
