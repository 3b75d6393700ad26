"""Turns the general steps of a runbook into the steps and commands for one deployment.

A step that starts with a condition, such as ``In a stack,``, appears only where it applies. The
conditions are part of the text, so that the alert reference can list all steps.
"""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.stack_names import NO_STACK

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.model.stack_names import StackNames
    from rucket.ports.monitoring import Problem, Runbook

_COMMAND: Final = re.compile(r"`(rucket(?:ctl)? [^`]+)`")
_PLACEHOLDER: Final = re.compile(r"(?<= )(?:ARN|BUCKET|JOB|NODE|PATH|REGION|TARGET)(?= |$)")
_CONSENT: Final = re.compile(r" --(?:yes|force)(?= |$)")
_REGION: Final = re.compile(r"(?<=[^-]region )[\w-]+")
_LOG: Final = re.compile(r"\b(?:node's|leader's|server's|its|the) log\b")
_RESTART: Final = re.compile(r"\brestart (?:the|all|every|this)\b|, and restart\b", re.IGNORECASE)
_NODE_COMMANDS: Final = ("admin device ", "cluster recover", "machine ", "serve", "verify")
"""The commands that concern only the node on which they run."""

_SETTINGS_STEP: Final = (
    "Change settings only in the stack file. `rucketctl up` applies them and restarts the nodes."
)


def commands_in(text: str) -> list[str]:
    """Returns the Rucket commands that a text has in backticks."""
    return _COMMAND.findall(text)


def filled(runbook: Runbook, values: Mapping[str, str]) -> Runbook:
    """Replaces the placeholders in the commands. The value of ``NODE`` has the key ``node``."""

    def value(found: re.Match[str]) -> str:
        # A backtick would end the command early. The shell reads the escape as a backtick.
        quoted = shlex.quote(values.get(found[0].lower()) or found[0])
        return quoted.replace("`", "'$'\\x60''")

    def fill(command: str) -> str:
        return _PLACEHOLDER.sub(value, command)

    return msgspec.structs.replace(
        runbook,
        steps=tuple(_with_commands(step, fill) for step in runbook.steps),
        commands=tuple(map(fill, runbook.commands)),
    )


@dataclass(frozen=True, slots=True)
class Deployment:
    """How a region is deployed.

    Attributes:
        region: the S3 name of the region.
        is_machine: whether the nodes stand for the disks of a machine. A stack does not know them.
    """

    region: str
    names: StackNames = NO_STACK
    is_cluster: bool = False
    is_machine: bool = False
    has_regions: bool = False

    def adapt(self, problem: Problem) -> Problem:
        """Returns a problem with only the steps that apply, and with commands that work here."""
        steps = [step for each in problem.runbook.steps if (step := self._applicable(each))]
        if self.names.stack:
            steps = _with_stack_steps(steps)
        printed = commands_in(" ".join(steps))

        def command(text: str) -> str:
            return self.command(text, problem.node)

        runbook = msgspec.structs.replace(
            problem.runbook,
            steps=tuple(_with_commands(step, command) for step in steps),
            commands=tuple(command(each) for each in problem.runbook.commands if each in printed),
        )
        description = _with_commands(problem.description, command)
        description = _REGION.sub(lambda found: self.names.region(found[0]), description)
        return msgspec.structs.replace(problem, description=description, runbook=runbook)

    def command(self, text: str, node: str = "") -> str:
        """Returns the form of a command that works here. It never includes a consent."""
        text, names = _CONSENT.sub("", text), self.names
        if not names.stack:
            return text
        stack = f"--stack {names.stack}"
        place = f"{stack} --region {names.region(self.region)}"
        on_node = f" --node {node}" if node and self.is_cluster and not self.is_machine else ""
        program, _, rest = text.partition(" ")
        if rest == "logs":
            return f"rucketctl logs {place}{on_node}"
        if program == "rucketctl":
            return f"{text} {stack}"
        if away := re.fullmatch(r"geo away (\w\S*)( --cancel)?", rest):
            return f"rucketctl away {names.region(away[1])}{away[2] or ''} {stack}"
        return f"rucketctl run {place}{on_node if rest.startswith(_NODE_COMMANDS) else ''} {rest}"

    def _applicable(self, step: str) -> str:
        """Returns a step without its condition, or an empty string if the condition is false."""
        conditions = {
            "In a stack, ": bool(self.names.stack),
            "Outside a stack, ": not self.names.stack,
            "In a cluster, ": self.is_cluster,
            "On a single server, ": not self.is_cluster,
            "With other regions, ": self.has_regions,
        }
        for condition, holds in conditions.items():
            if step.startswith(condition):
                rest = step.removeprefix(condition)
                return rest[0].upper() + rest[1:] if holds else ""
        return step


def _with_stack_steps(steps: list[str]) -> list[str]:
    """Adds how to read a log and how to change a setting, if the steps ask for that."""
    steps = list(steps)
    if (first := next((i for i, step in enumerate(steps) if _LOG.search(step)), None)) is not None:
        steps[first] += " `rucketctl logs` prints the log."
    return [*steps, _SETTINGS_STEP] if any(map(_RESTART.search, steps)) else steps


def _with_commands(text: str, change: Callable[[str], str]) -> str:
    return _COMMAND.sub(lambda found: f"`{change(found[1])}`", text)
