"""Every mode has a decision for every promise, and the manual shows those decisions."""

from pathlib import Path

from tests.contract.modes import MODES, Deployment
from tests.contract.promises import DECISIONS, PAGE, PROMISES, render_page


def _descendants(base):
    return {it for each in base.__subclasses__() for it in (each, *_descendants(each))}


def test_every_mode_has_a_decision_for_every_promise():
    kinds = [
        each.kind for each in _descendants(Deployment) if each.__module__ == Deployment.__module__
    ]

    assert sorted(kinds) == sorted(DECISIONS) == sorted({it.func.kind for it in MODES.values()})
    for decisions in DECISIONS.values():
        assert decisions.keys() == PROMISES.keys()
        assert all(decisions.values())


def test_every_promise_has_its_test():
    for promise in PROMISES:
        assert f'@cells("{promise}")' in Path(__file__).with_name(f"test_{promise}.py").read_text()


def test_the_manual_has_the_current_table():
    assert PAGE.read_text() == render_page(), "run `make docs-pages`"
