"""Displays the engine's progress, with a line for each changed resource."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Self

from rucket_platform.installation import scripts_directory
from rucket_platform.provider.plan.items import CONTENTS, ROUTING, Item, split_title
from rucket_platform.provider.schema.provider_schema import EXECUTABLE
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket_platform.stacks.engine_process import Event

_VERBS: dict[str, tuple[str, str]] = {
    "create": ("+", "created"),
    "update": ("~", "changed"),
    "delete": ("-", "removed"),
    "create-replacement": ("+", "recreated"),
    "delete-replaced": ("-", "removed, to be replaced"),
    "import": ("=", "imported"),
    "import-replacement": ("=", "imported as a replacement"),
}
# Generic messages that the engine appends after the actual error.
_NOISE = (
    "update failed",
    "preview failed",
    "an unhandled error occurred: program exited with non-zero exit code",
)
_SINGLE_ERROR_PREFIX = (
    "1 error occurred:\n\t* "  # Precedes the error of a partially created resource.
)
_ITEM_PATH = re.compile(r'items\[(?P<title>".*")\](?:\.(?P<field>\w+))?')
_PLAN = "Plan: "
_ERASURE = "erase "
_ADOPTED = "Adopted "
_BOOKKEEPING = ("rucket:platform:", "pulumi:")
_RELEASE = "rucket:platform:HelmRelease"
_MONITORING = "rucket:platform:Monitoring"
_PAUSE = "rucket:platform:RestorePause"
_NODES = ("rucket:platform:Node", "rucket:platform:HostNode", _RELEASE)
_KINDS = {
    "rucket:platform:Node": "node",
    "rucket:platform:HostNode": "node",
    "rucket:platform:HelmRelease": "release",
    "rucket:platform:HostCheck": "check of",
    "rucket:platform:Credentials": "credentials",
    "rucket:platform:HostSecrets": "credentials",
    "rucket:platform:Certificates": "certificates",
    "rucket:platform:Replication": "replication",
    "rucket:platform:Endpoint": "endpoint",
    "rucket:platform:Monitoring": "monitoring",
    "rucket:platform:Canary": "canary",
    "rucket:platform:CanaryPod": "canary",
    "rucket:platform:CopySecret": "secret for copy",
    "rucket:platform:MasterKeys": "encryption",
    "rucket:platform:RestorePause": "pause for",
}


# These resources show no changes of their own, but can take long.
_WAITS = {
    CONTENTS: "the buckets and identities of {}",
    ROUTING: "the replication and routing of {}",
    "rucket:platform:CatchUp": "region {} to catch up",
    "rucket:platform:KeyBackup": "the nodes to save the access keys",
    "rucket:platform:Removals": "the planned removals",
}
_SUBJECTS_MAX = 3


@dataclass(frozen=True, slots=True)
class _Step:
    """What the engine does with a resource. A state is empty if the resource does not exist."""

    op: str
    urn: str
    type: str
    old: dict[str, Any]
    new: dict[str, Any]
    detailed_diff: dict[str, Any]

    @classmethod
    def of(cls, metadata: dict[str, Any]) -> Self:
        tables = (metadata.get(key) or {} for key in ("old", "new", "detailedDiff"))
        return cls(metadata["op"], metadata["urn"], metadata["type"], *tables)


@dataclass(slots=True)
class Changes:
    """What an operation has changed, or what it would change in a preview.

    Attributes:
        subjects: The URN of each changed resource, and the text of each planned removal.
        destructive: The changes that can erase data or replace a machine, such as `erase node a`.
        adds_nodes: Whether a node was created.
    """

    subjects: set[str] = field(default_factory=set)
    destructive: list[str] = field(default_factory=list)
    adds_nodes: bool = False

    @property
    def count(self) -> int:
        """The number of changes. A replacement counts once."""
        return len(self.subjects)


class EngineDisplay:
    """Converts engine events to progress lines.

    Args:
        log: Prints a permanent line.
        show: Replaces the description of the current step.

    Attributes:
        problems: The errors that the engine reported, in order.
        pause: The next steps, if the engine has stopped for a restore as the operator requested.
    """

    def __init__(
        self, log: Callable[[str], None], show: Callable[[str], None], *, is_preview: bool = False
    ) -> None:
        self._tense = "would be " if is_preview else ""
        # `rucketctl` puts its own provider on PATH, so the user cannot act on this warning.
        self._warnings = {f"using {EXECUTABLE} from $PATH at {scripts_directory() / EXECUTABLE}"}
        self._log = log
        self._show = show
        self._running: dict[str, str] = {}
        self.problems: list[str] = []
        self.pause = ""
        self.changes = Changes()

    def on_event(self, event: Event) -> None:
        """Handle an engine event."""
        if found := event.get("resourcePreEvent"):
            step = _Step.of(found["metadata"])
            if subject := _awaited(step):
                self._running[step.urn] = subject
                self._show_running()
        elif found := event.get("resOutputsEvent") or event.get("resOpFailedEvent"):
            step = _Step.of(found["metadata"])
            if self._running.pop(step.urn, None):
                self._show_running()
            if "resOutputsEvent" not in event:
                return
            if step.type in (CONTENTS, ROUTING):
                self._finished_items(step)
            elif _is_shown(step):
                self._finished(step)
        elif found := event.get("diagnosticEvent"):
            if found["severity"] == "error":
                self._problem(found.get("urn"), found["message"])
            elif found["severity"] == "warning":
                self._warn(found["message"].strip())
            elif found.get("ephemeral"):
                self._show(found["message"].strip())

    def _show_running(self) -> None:
        subjects = list(dict.fromkeys(self._running.values()))
        if (hidden := len(subjects) - _SUBJECTS_MAX) > 0:
            subjects[_SUBJECTS_MAX:] = [f"{hidden} more"]
        self._show(f"waiting for {', '.join(subjects)}" if subjects else "")

    def _finished(self, step: _Step) -> None:
        self.changes.subjects.add(step.urn)
        self.changes.adds_nodes |= step.op == "create" and step.type in _NODES
        sign, verb = _VERBS[step.op]
        if step.op in ("delete", "delete-replaced"):
            if step.old.get("retainOnDelete"):
                verb = "kept, and dropped from the stack"
            elif action := _destructive_action(step):
                self.changes.destructive.append(f"{action} {_title(step)}")
        changed_keys = f" ({', '.join(sorted(step.detailed_diff))})" if step.detailed_diff else ""
        self._log(f"  {sign} {_title(step)} {self._tense}{verb}{changed_keys}")

    def _finished_items(self, step: _Step) -> None:
        """Show the new and changed items. The plan's own lines show what is removed."""
        if step.op == "delete" or step.op not in _VERBS or not step.new:
            return
        declared = (step.new.get("inputs") or {}).get("items") or {}
        fields = {title: list[str]() for title in declared if step.op != "update"}
        for path in step.detailed_diff:
            if match := _ITEM_PATH.fullmatch(path):
                title = json.loads(match["title"])
                if title in declared:
                    fields.setdefault(title, []).extend(filter(None, [match["field"]]))
        for title, names in sorted(fields.items()):
            item, name = split_title(title)
            subject = title if item is Item.COPY_KEY else f"{item} {_name(step.urn)}-{name}"
            self.changes.subjects.add(subject)
            if names:
                self._log(f"  ~ {subject} {self._tense}changed ({', '.join(sorted(names))})")
            else:  # The server may have had the item before.
                self._log(f"  + {subject} {self._tense}added to the stack")

    def _warn(self, message: str) -> None:
        text = message.removeprefix("warning: ")
        if text in self._warnings:
            return
        self._warnings.add(text)
        if text.startswith(_PLAN):
            removal = text.removeprefix(_PLAN)
            self.changes.subjects.add(removal)
            if removal.startswith(_ERASURE):
                self.changes.destructive.append(removal)
            self._log(f"  - {removal}")
        elif text.startswith(_ADOPTED):
            self._log(f"  = adopted {text.removeprefix(_ADOPTED)}")
        else:
            self._log(f"warning: {text}")

    def _problem(self, urn: str | None, message: str) -> None:
        text = message.strip().removeprefix("error: ").removeprefix(_SINGLE_ERROR_PREFIX)
        if urn and urn.rpartition("::")[0].endswith(_PAUSE):
            self.pause = text
        elif text and not text.startswith(_NOISE) and text not in self.problems:
            self.problems.append(f"{_name(urn)}: {text}" if urn else text)


def _is_shown(step: _Step) -> bool:
    """Whether a step changes something real, as opposed to a component or an internal record."""
    if step.op not in _VERBS:
        return False
    is_custom = any(state.get("custom") for state in (step.old, step.new))
    return step.type in _KINDS or (is_custom and not step.type.startswith(_BOOKKEEPING))


def _awaited(step: _Step) -> str | None:
    """Describe a step for as long as it runs, unless it takes no time."""
    if step.op == "refresh" and (step.type in _KINDS or step.type in (CONTENTS, ROUTING)):
        return f"the status of {_KINDS.get(step.type, 'region')} {_name(step.urn)}"
    if step.type in _WAITS and step.op in ("create", "update"):
        return _WAITS[step.type].format(_name(step.urn).removesuffix("-catch-up"))
    return _title(step) if _is_shown(step) else None


def _destructive_action(step: _Step) -> str | None:
    """Return the verb for a deletion that can erase data or replace a machine."""
    is_replaced = step.op == "delete-replaced"
    # Any resource of another provider may be a machine or a disk. The chart values that decide the
    # fate of a release's volumes are secret, so the event does not contain them.
    if step.type not in _KINDS or step.type == _RELEASE or (is_replaced and step.type in _NODES):
        return "replace" if is_replaced else "delete"
    inputs = step.old.get("inputs") or {}
    deletes_data = step.type in (*_NODES, _MONITORING) and inputs.get("data") == DataRemoval.DELETE
    return "erase" if deletes_data else None


def _title(step: _Step) -> str:
    return f"{_KINDS.get(step.type, step.type)} {_name(step.urn)}"


def _name(urn: str) -> str:
    return urn.rpartition("::")[2]
