"""Groups the failures of seeds, and finds the features that a failure needs."""

from __future__ import annotations

import re
from dataclasses import replace

from tests.simulation.product.features.plan import Plan
from tests.simulation.product.features.run import run_seed
from tests.simulation.product.world.deployment import REGION_NAMES, ProductFailedError

_DETAILS = (
    (re.compile(r"/\S+ \([^)]* from -?[\d.]+ s\)"), "VERSION"),
    (re.compile(r"\{.*|Lock\(.*|;.*", re.DOTALL), ""),
    (re.compile(rf"\b({'|'.join(REGION_NAMES)})(\b|\d\S*)"), "REGION"),
    (re.compile(r"\S*\d\S*"), "N"),
)
_KIND_LENGTH_MAX = 120


def failure_kind(error):
    """Describes an error without the names and numbers that differ between seeds."""
    text = str(error)
    for pattern, placeholder in _DETAILS:
        text = pattern.sub(placeholder, text)
    return f"{type(error).__name__}: {text.strip()}"[:_KIND_LENGTH_MAX]


def restricted(plan, features):
    """Returns a plan without the features that are not listed."""
    return replace(plan, features=plan.features & features)


def replay_command(seed, metadata=None, features=None):
    """Returns the command that repeats a run and prints its steps."""
    command = f"python -m tests.simulation.product --replay {seed}"
    if metadata:
        command += f" --metadata {metadata}"
    return command if features is None else f"{command} --only={','.join(sorted(features))}"


def shrink(seed, say, metadata=None):
    """Switches off each feature that a seed's failure does not need. Returns the exit code."""

    def kind_of(plan):
        try:
            run_seed(seed, plan)
        except ProductFailedError as failure:
            return failure_kind(failure.error)
        return None

    plan = Plan.of(seed, metadata)
    if (kind := kind_of(plan)) is None:
        say(f"seed {seed} passes")
        return 0
    say(kind)
    for feature in sorted(plan.features):
        smaller = restricted(plan, plan.features - {feature})
        is_needed = kind_of(smaller) != kind
        say(f"  {feature}: {'needed' if is_needed else 'not needed'}")
        plan = plan if is_needed else smaller
    say(f"Replay it with: {replay_command(seed, metadata, plan.features)}")
    return 1
