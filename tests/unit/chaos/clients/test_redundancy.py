"""The redundancy checker of the scenarios that move data, against scripted admin responses."""

from __future__ import annotations

import io
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from chaos.clients import watched_objects
from chaos.clients.bodies import body_of
from chaos.clients.redundancy import TrackedObject
from chaos.clients.watched_objects import LARGE_BYTES, Observations, WatchedObjects
from chaos.scenario import Rebalance
from chaos.verdicts.redundancy_verdicts import check_redundancy
from rucket_platform.clients.admin import BlobHolder, BlobLocation
from rucket_platform.errors import ServerUnreachable

if TYPE_CHECKING:
    from collections.abc import Sequence

_STATES = {"=": "present", "+": "surplus", "-": "missing", "?": "unreachable"}
_KEY = "large"


def _blob(holders: str, layout: str = "2+2", blob_id: str = "first") -> BlobLocation:
    """Parse holders such as `a=0 b?1`: the node, its state and the fragment number, if any."""
    return BlobLocation(
        blob_id,
        layout,
        tuple(
            BlobHolder(word[0], _STATES[word[1]], int(word[2:]) if word[2:] else None)
            for word in holders.split()
        ),
    )


_FULL = _blob("a=0 b=1 c=2 d=3")
_MOVED = _blob("a=0 b=1 c=2 e=3")
_SHORT = _blob("a=0 b=1 c=2 e-3")


class _Admin:
    """Returns the scripted locations in order, and then repeats the last one."""

    def __init__(self, script: Sequence[BlobLocation | None], down: str) -> None:
        self._script = list(script)
        self._down = down

    def locate(self, _bucket: str, _key: str) -> tuple[BlobLocation]:
        blob = self._script.pop(0) if len(self._script) > 1 else self._script[0]
        if blob is None:
            raise ServerUnreachable("the node is restarting")
        return (blob,)

    def node_health(self) -> dict[str, str]:
        return dict.fromkeys(self._down, "failed")


def _watch(
    *script: BlobLocation | None, first: BlobLocation = _FULL, down: str = "", samples: int = 3
) -> WatchedObjects:
    admin = _Admin(script, down)
    cluster: Any = SimpleNamespace(admins=lambda: [admin])
    watched = WatchedObjects(cluster, "bucket", Rebalance(4))
    watched.observations = Observations({_KEY: LARGE_BYTES}, {_KEY: TrackedObject(first)})
    for _ in range(samples):
        watched.sample(_KEY)
    return watched


def _broken(watched: WatchedObjects, problems: Sequence[str] = ()) -> set[str]:
    return {
        one.guarantee for one in check_redundancy(watched.observations, problems) if not one.passed
    }


@pytest.mark.parametrize(
    ("blob", "spare_count"),
    [
        (_FULL, 2),
        (_blob("a=0 b=1 c=2 e-3 d+3"), 2),
        (_blob("a=0 b=1 c=2 d-3 d+2"), 1),
        (_blob("a=0 b=1 c=2 d?3"), 2),
        (_blob("a=0 b=1 c=2 e?3"), 1),
        (_blob("a=0 b-1 c-2 d-3"), -1),
        (_blob("a=0 b=1 c=2 d=3 e=4 f=5", "4+2", "second"), 2),
        (_blob("a=0 b=1 c=2 d?3 e=4 f=5", "4+2", "second"), 1),
        (_blob("a= b= c- d+", "copies", "second"), 2),
    ],
)
def test_spare_count_uses_distinct_fragments(blob: BlobLocation, spare_count: int) -> None:
    """Duplicates count once, and an unreachable node counts only with what it is known to hold."""
    assert TrackedObject(_FULL).spare_count(blob) == spare_count


def test_a_safe_move_keeps_every_promise() -> None:
    """The old fragment stays until the new holder has its own."""
    assert _broken(_watch(_blob("a=0 b=1 c=2 e-3 d+3"), _MOVED)) == set()


def test_deleting_a_surplus_replica_is_not_a_drop() -> None:
    """The target is the number of replicas that the object should have."""
    assert (
        _watch(_blob("a= b= c=", "copies"), first=_blob("a= b= c= d+", "copies")).observations.drops
        == {}
    )


def test_a_temporary_drop_fails_although_it_is_repaired() -> None:
    """The verdict names the object and its lowest spare count."""
    watched = _watch(_SHORT, _SHORT, _SHORT, _MOVED)
    (verdict,) = (one for one in check_redundancy(watched.observations, ()) if not one.passed)
    assert verdict.guarantee == "redundancy kept"
    assert "large lost redundancy" in verdict.problems[0]
    assert "dropped from 2 to 1" in verdict.problems[0]


def test_a_response_that_races_with_a_move_is_not_a_drop() -> None:
    """The next response shows the fragment on its new node."""
    assert _broken(_watch(_SHORT, _MOVED)) == set()


def test_a_surplus_fragment_on_an_unresponsive_node_is_not_a_drop() -> None:
    """The response omits that node, so its health decides."""
    assert _watch(_SHORT, down="d").observations.drops == {}
    assert _watch(_SHORT, down="e").observations.drops != {}


def test_a_run_that_proves_nothing_fails() -> None:
    """Replicated objects, no movement, too few samples and an ungated restart each fail."""
    replicas = _blob("a= b= c=", "copies")
    assert _broken(_watch(_blob("a= b= d=", "copies"), first=replicas)) == {"erasure coding"}
    assert _broken(_watch(_FULL)) == {"cluster change"}
    assert _broken(_watch(_MOVED, None)) == {"redundancy kept"}
    assert _broken(_watch(_MOVED), ["restarts were not gated"]) == {"cluster change"}


@pytest.mark.parametrize(
    ("last", "body", "broken"),
    [
        (_MOVED, body_of(_KEY, LARGE_BYTES), set()),
        (_blob("a=0 b=1 c=2 e=3 d+3"), body_of(_KEY, LARGE_BYTES), set()),
        (_SHORT, body_of(_KEY, LARGE_BYTES), {"full redundancy"}),
        (_MOVED, body_of("other", LARGE_BYTES), {"read back"}),
    ],
    ids=["intact", "surplus left", "fragment missing", "wrong bytes"],
)
def test_the_final_check_needs_all_fragments_and_the_right_bytes(
    monkeypatch: pytest.MonkeyPatch, last: BlobLocation, body: bytes, broken: set[str]
) -> None:
    """Each failure has its own verdict."""
    client = SimpleNamespace(get_object=lambda **_: {"Body": io.BytesIO(body)})
    monkeypatch.setattr(WatchedObjects, "_clients", lambda _: [client])
    monkeypatch.setattr(watched_objects, "_REPAIR_TIMEOUT_S", 0)
    watched = _watch(_MOVED, _MOVED, _MOVED, last)
    watched.check_at_end(())
    assert _broken(watched) == broken
