"""The model tells a resurrection from the documented return of an expired version."""

from types import SimpleNamespace

import pytest

from tests.simulation.product.features import contents
from tests.simulation.product.features.model import Model, Request, ResurrectionError, Rules

VERSION = contents.Version("logs", "key", 1, "null", "write", 0.0, is_cold=False)


class Restored:
    """A restored region with one version that is due to expire."""

    def __init__(self, monkeypatch):
        self.joined_as, self.now_s = "", 0.0
        monkeypatch.setattr(contents, "joined_region_name", lambda _: self.joined_as)
        activity = SimpleNamespace(note=lambda _: None)
        self.model = Model(lambda: self.now_s, activity, lambda _: None)
        self.region, writer = (contents.Contents(name, None, None) for name in ("ap", "eu"))
        self.region.is_restored = True
        self.model.sent(Request(writer, "/logs", rules=Rules(expiration_days=1)))
        self.model.sent(Request(writer, VERSION.path, "write"))
        self.add()
        self.now_s = 10.0

    def add(self):
        self.model.changed(self.region, [VERSION], [])

    def remove(self):
        self.region.removed.add(VERSION)
        self.model.changed(self.region, [], [VERSION])


def test_rejoining_may_undo_an_expiration_only_once(monkeypatch):
    restored = Restored(monkeypatch)
    restored.remove()
    restored.joined_as = "ap"
    restored.add()
    restored.remove()

    with pytest.raises(ResurrectionError):
        restored.add()


def test_rejoining_must_not_undo_a_deletion_by_a_client(monkeypatch):
    restored = Restored(monkeypatch)
    restored.model.sent(Request(restored.region, VERSION.path))
    restored.remove()

    with pytest.raises(ResurrectionError):
        restored.add()
