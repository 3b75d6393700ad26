"""Changes overtake each other between regions only if their order cannot matter."""

import random

import pytest

from rucket.service.geo.sending.send_order import Entry, Kind, Planned, SendOrder


def _object(kind, *names):
    keys = tuple(tuple(name.split("/")) for name in names)
    return Planned(f"{kind.name} {' '.join(names)}", kind, keys[0][0], keys)


def put(name):
    return _object(Kind.NEW_VERSION, name)


def delete(name):
    return _object(Kind.DELETION, name)


def update(*names):
    return _object(Kind.UPDATE, *names)


def bucket(name):
    return Planned(f"BUCKET {name}", Kind.BUCKET, name)


USER = Planned("IDENTITY", Kind.IDENTITY)


def _order(*changes, is_announced=False):
    order = SendOrder()
    for number, planned in enumerate(changes):
        order.add(Entry(planned, number, sends_data=True, is_announced=is_announced))
    return order


def _rounds(*changes):
    """Returns the indexes of the changes that are in flight together in each round trip."""
    order, rounds = _order(*changes), []
    while order:
        released = [entry for part in order.release() for entry in part]
        assert released
        rounds.append(sorted(entry.mark for entry in released))
        for entry in released:
            order.finish(entry)
    return rounds


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (put("backup/copy"), delete("a/original")),
        (put("a/key"), update("a/key")),
        (put("a/source"), update("a/target", "a/source")),
        (delete("a/key"), put("a/key")),
        (delete("a/secret"), bucket("a")),
        (put("a/secret"), bucket("a")),
        (delete("a/secret"), USER),
        (bucket("a"), put("a/secret")),
        (USER, put("a/secret")),
    ],
    ids=lambda planned: planned.change,
)
def test_a_change_waits_for_an_earlier_change_in_its_scope(first, second):
    assert _rounds(first, second) == [[0], [1]]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (put("a/key"), put("a/key")),
        (delete("a/one"), delete("a/two")),
        (delete("a/one"), put("a/two")),
        (put("a/one"), update("a/two")),
        (put("a/key"), bucket("b")),
        (bucket("b"), put("a/key")),
    ],
    ids=lambda planned: planned.change,
)
def test_independent_changes_are_in_flight_together(first, second):
    assert _rounds(first, second) == [[0, 1]]


def test_a_new_version_passes_announced_settings_unless_its_bucket_was_deleted():
    deleted = bucket("b")._replace(was_deleted=True)
    changes = put("a/video"), USER, bucket("a"), deleted, put("a/new"), put("b/new")
    versions, sequence = _order(*changes, is_announced=True).release()
    assert [entry.mark for entry in versions + sequence] == [0, 4]


def test_a_rename_travels_with_its_tombstone_and_passes_other_versions():
    changes = put("a/video"), update("a/new", "a/old"), delete("a/old")
    _, sequence = _order(*changes).release()
    assert [entry.mark for entry in sequence] == [1, 2]


def test_rewriting_many_keys_takes_two_round_trips():
    changes = [each(f"a/{number}") for number in range(100) for each in (delete, put)]
    assert len(_rounds(*changes)) == 2


def test_a_rewritten_key_is_deleted_only_after_its_copy_has_arrived():
    assert _rounds(put("a/copy"), delete("a/key"), put("a/key")) == [[0], [1], [2]]


def test_the_mark_stays_before_the_oldest_unfinished_change():
    order = _order(put("a/0"), put("a/1"), put("a/2"))
    entries, _ = order.release()
    marks = []
    for index in (1, 0, 2):
        order.finish(entries[index])
        marks.append(order.oldest_mark("end"))
    assert marks == [0, 2, "end"]


@pytest.mark.parametrize("seed", range(20))
def test_every_change_finishes_in_a_safe_order_amid_postponements(seed):
    choices, order, changes, running, finished = random.Random(seed), SendOrder(), [], [], set()
    while len(changes) < 60 or order:
        if len(changes) < 60 and choices.random() < 0.6:
            one, other = (f"{choices.choice('ab')}/{choices.randrange(3)}" for _ in range(2))
            kinds = put(one), put(one), delete(one), update(one, other), bucket(one[0]), USER
            changes.append(choices.choice(kinds))
            order.add(Entry(changes[-1], len(changes) - 1, sends_data=True))
        versions, sequence = order.release()
        for entry in sequence:
            if entry.planned.kind in (Kind.BUCKET, Kind.IDENTITY):
                earlier = [
                    each for n, each in enumerate(changes[: entry.mark]) if n not in finished
                ]
                scope = entry.planned.bucket_name
                assert not any(each.keys and scope in ("", each.bucket_name) for each in earlier)
        running += [[entry] for entry in versions] + ([sequence] if sequence else [])
        assert running or not order
        if running and choices.random() < 0.5:
            is_ahead = choices.random() < 0.2
            for entry in running.pop(choices.randrange(len(running))):
                entry.open_count = 0
                (order.postpone if is_ahead else order.finish)(entry)
                finished |= set() if is_ahead else {entry.mark}
    assert len(finished) == 60
