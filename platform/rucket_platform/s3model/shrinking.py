"""Reduces a program that shows a difference, by running parts of it against the store.

Hypothesis draws one choice for each action, optional parameter and way of signing, and shrinks the
choices towards omitting everything.
"""

from __future__ import annotations

import tempfile
import threading
import time
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model.model import OPERATIONS
from rucket_platform.s3model.steps import Pause, Step, Symbol, Together, body

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.s3model.execution import Finding

    _Action = Step | Together | Pause

_REQUIRED = frozenset(
    "Key Prefix UploadId PartNumber CopySource MultipartUpload Delete ObjectAttributes "
    "VersioningConfiguration CreateBucketConfiguration Policy PublicAccessBlockConfiguration "
    "OwnershipControls ServerSideEncryptionConfiguration CORSConfiguration Origin RequestMethod "
    "ObjectLockConfiguration Retention LegalHold ObjectLockMode ObjectLockRetainUntilDate".split()
)
_LOCK = threading.Lock()
"""Older versions of Hypothesis are not thread-safe."""


def shrink(
    finding: Finding, replay: Callable[[Sequence[_Action]], Finding | None], deadline_s: float
) -> Finding:
    """Return the smallest reproduction that was found before the monotonic time `deadline_s`.

    Args:
        replay: Runs actions without any objects, and returns the same difference if it recurs.
    """
    *earlier, last = finding.actions
    key = last.key if isinstance(last, Step) else ""
    writes = [one for one in earlier if not (isinstance(one, Step) and one.is_read)]
    related = [one for one in writes if not isinstance(one, Step) or one.key in {key, ""}]
    # These guesses usually remove most of a program with one run.
    guesses: Sequence[list[_Action]] = (related[-1:], related[-4:], related, writes, earlier)
    if finding.program.needs.is_protected:  # Each guess costs a bucket, and needs its settings.
        keys = {key, "", "source"}
        related = [one for one in writes if not isinstance(one, Step) or one.key in keys]
        guesses = (related, writes, earlier)
    if _is_witness(last):
        # The difference needs the owner's writes, the previous read, and the refused writes.
        start = max(index for index, one in enumerate(earlier) if _is_witness(one))
        setup = [one for one in earlier[:start] if isinstance(one, Step) and not one.flaw]
        guesses = ([*(one for one in setup if not one.is_read), *earlier[start:]], earlier)
    for actions in {tuple(map(id, guess)): guess for guess in guesses}.values():
        if time.monotonic() < deadline_s and (found := replay([*actions, last])):
            break
    else:
        return finding
    if not _LOCK.acquire(timeout=min(max(0, deadline_s - time.monotonic()), threading.TIMEOUT_MAX)):
        return found
    try:
        return _with_hypothesis(found, replay, deadline_s)
    finally:
        _LOCK.release()


def _is_witness(action: _Action) -> bool:
    return isinstance(action, Step) and action.tolerance == "witness"


def _options(action: _Action) -> list[str]:
    """Return the parts of an action that can be omitted or simplified."""
    if not isinstance(action, Step) or action.operation not in OPERATIONS:
        return []
    names = [name for name in action.parameters if name not in _REQUIRED]
    # The parameters of an ACL or of an SSE-C key are valid only together.
    names = [name for name in names if "SSECustomer" not in name and action.operation[-3:] != "Acl"]
    names = [name for name in names if (action.operation, name) != ("PutObjectTagging", "Tagging")]
    if not isinstance(action.parameters.get("Body", body(0)), Symbol):
        names.remove("Body")
    return [*names, *["via"] * (action.via != "header" and not action.flaw)]


def _simplified(action: _Action, omitted: Sequence[str]) -> _Action:
    if not isinstance(action, Step):
        return action
    parameters = {
        name: body(10) if name in omitted else value
        for name, value in action.parameters.items()
        if name not in omitted or name == "Body"
    }
    return replace(action, parameters=parameters, via="header" if "via" in omitted else action.via)


@cache
def _home() -> tempfile.TemporaryDirectory[str]:
    """Keep the caches of Hypothesis out of the user's working directory."""
    return tempfile.TemporaryDirectory(prefix="rucket-hypothesis-")


def _with_hypothesis(
    finding: Finding, replay: Callable[[Sequence[_Action]], Finding | None], deadline_s: float
) -> Finding:
    # A run without differences saves the time for this import.
    from hypothesis import HealthCheck, Phase, configuration, errors, find, settings  # noqa: PLC0415
    from hypothesis import strategies as st  # noqa: PLC0415

    actions: list[_Action] = []
    for one in finding.actions:
        is_small_group = isinstance(one, Together) and len(one.steps) < 50
        actions += one.steps if isinstance(one, Together) and is_small_group else [one]
    options = [_options(action) for action in actions]
    outcomes: dict[Any, bool] = {}
    smallest = (sum(1 + len(names) for names in options), finding)

    def still_differs(choices: tuple[tuple[int, ...], ...]) -> bool:
        nonlocal smallest
        kept = tuple(
            (
                index,
                tuple(name for name, keep in zip(options[index], rest, strict=True) if not keep),
            )
            for index, (is_kept, *rest) in enumerate(choices)
            if is_kept
        )
        if kept not in outcomes:
            if time.monotonic() >= deadline_s:
                raise _OutOfTime
            found = replay([_simplified(actions[index], names) for index, names in kept])
            outcomes[kept] = found is not None
            size = sum(1 + len(options[index]) - len(names) for index, names in kept)
            if found and size <= smallest[0]:
                smallest = size, found
        return outcomes[kept]

    # Only zero omits something, so the first random examples are almost the whole program.
    keep = st.integers(0, 255)
    strategy = st.tuples(*(st.tuples(*[keep] * (1 + len(names))) for names in options))
    search = settings(
        database=None,
        deadline=None,
        derandomize=True,
        max_examples=40,
        phases=(Phase.generate, Phase.shrink),
        suppress_health_check=list(HealthCheck),
    )
    configuration.set_hypothesis_home_dir(_home().name)
    with suppress(errors.NoSuchExample, _OutOfTime):
        find(strategy, still_differs, settings=search)
    return smallest[1]


class _OutOfTime(BaseException):
    """Ends the search. Hypothesis would treat an `Exception` as another failure to shrink."""
