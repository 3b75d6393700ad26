"""Seeded edits and accidents against the plan. `tests/deploy/test_edits.py` uses real servers."""

import pytest

from tests.support.stack_edits import Editor
from tests.unit.platform.provider.plan.memory_world import MemoryWorld

_SEEDS_PER_TEST, _STEP_COUNT = 250, 5
_FURTHER_SEEDS = [
    pytest.param(first, marks=pytest.mark.long)
    for first in range(_SEEDS_PER_TEST, 2000, _SEEDS_PER_TEST)
]


@pytest.mark.parametrize("first_seed", [0, *_FURTHER_SEEDS])
def test_edits_lose_no_object_or_key_and_leave_no_removed_access(monkeypatch, first_seed):
    world = MemoryWorld(monkeypatch)
    for seed in range(first_seed, first_seed + _SEEDS_PER_TEST):
        world.reset()
        editor = Editor(world, seed)
        try:
            editor.start()
            for _ in range(_STEP_COUNT):
                editor.step()
        except AssertionError as error:
            error.add_note("\n".join([f"seed {seed}", *editor.log]))
            raise
