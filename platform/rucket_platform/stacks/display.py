"""Displays the engine's progress, with a line for each changed resource."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pulumi.automation import EngineEvent, OpType, StepEventMetadata

from rucket_platform.installation import scripts_directory
from rucket_platform.provider.discovery import EXECUTABLE

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from rucket_platform.tools.progress import Progress

_VERBS: dict[OpType, tuple[str, str]] = {
    OpType.CREATE: ("+", "created"),
    OpType.UPDATE: ("~", "changed"),
    OpType.DELETE: ("-", "removed"),
    OpType.CREATE_REPLACEMENT: ("+", "recreated"),
    OpType.DELETE_REPLACED: ("-", "removed, to be replaced"),
    OpType.IMPORT: ("=", "imported"),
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
_PROVIDER = "pulumi:providers:rucket"
_REGION = "rucket:platform:Region"
_CONTENT_KINDS = {
    "rucket:platform:Bucket": "bucket",
    "rucket:platform:BucketRouting": "replication and routing of",
    "rucket:platform:CopyKey": "access key for copy",
    "rucket:platform:User": "user",
    "rucket:platform:UserKeys": "access keys of",
    "rucket:platform:IamUser": "IAM user",
    "rucket:platform:IamGroup": "IAM group",
    "rucket:platform:IamRole": "IAM role",
    "rucket:platform:IamPolicy": "IAM policy",
    "rucket:platform:OidcProvider": "OIDC provider",
}
_KINDS = _CONTENT_KINDS | {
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


class EngineDisplay:
    """Converts engine events to progress lines.

    Attributes:
        problems: The errors that the engine reported, in order.
        change_count: The number of resources that changed, or that would change in a preview.
    """

    def __init__(
        self, progress: Progress, show: Callable[[str], None], *, is_preview: bool = False
    ) -> None:
        self._tense = "would be " if is_preview else ""
        # `rucketctl` puts its own provider on PATH, so the user cannot act on this warning.
        self._warnings = {f"using {EXECUTABLE} from $PATH at {scripts_directory() / EXECUTABLE}"}
        self._progress = progress
        self._show = show
        self._declared_urns: set[str] = set()
        self.problems: list[str] = []
        self.change_count = 0

    def on_event(self, event: EngineEvent) -> None:
        """Handle an engine event."""
        if event.resource_pre_event is not None:
            step = event.resource_pre_event.metadata
            if step.op in (OpType.SAME, OpType.UPDATE):
                self._declared_urns.add(step.urn)
            if step.type in _KINDS and step.op in _VERBS:
                self._show(_title(step))
        elif event.res_outputs_event is not None:
            self._finished(event.res_outputs_event.metadata)
        elif event.diagnostic_event is not None and event.diagnostic_event.severity == "error":
            self._problem(event.diagnostic_event.urn, event.diagnostic_event.message)
        elif event.diagnostic_event is not None and event.diagnostic_event.severity == "warning":
            self._warn(event.diagnostic_event.message.strip())
        elif event.diagnostic_event is not None and event.diagnostic_event.ephemeral:
            self._show(event.diagnostic_event.message.strip())

    def _finished(self, step: StepEventMetadata) -> None:
        if step.type not in _KINDS or step.op not in _VERBS:
            return
        self.change_count += 1
        sign, verb = _VERBS[step.op]
        if step.op is OpType.DELETE and self._only_leaves_stack(step):
            verb = "removed from the stack"
        changed_keys = f" ({', '.join(sorted(step.detailed_diff))})" if step.detailed_diff else ""
        self._progress.log(f"  {sign} {_title(step)} {self._tense}{verb}{changed_keys}")

    def _only_leaves_stack(self, step: StepEventMetadata) -> bool:
        """Return whether the engine forgets a resource without deleting it from the server.

        The contents of a removed region have `deleted_with`, which events do not report. However,
        the engine reports every declared region before it deletes anything.
        """
        if step.old is None:
            return False
        parent = step.old.parent
        is_in_region = parent.rpartition("::")[0].endswith(_REGION)
        is_region_removed = is_in_region and parent not in self._declared_urns
        return bool(step.old.retain_on_delete) or (
            step.type in _CONTENT_KINDS and is_region_removed
        )

    def _warn(self, message: str) -> None:
        text = message.removeprefix("warning: ")
        if text not in self._warnings:
            self._warnings.add(text)
            self._progress.log(f"warning: {text}")

    def _problem(self, urn: str | None, message: str) -> None:
        text = message.strip().removeprefix("error: ").removeprefix(_SINGLE_ERROR_PREFIX)
        if text and not text.startswith(_NOISE) and text not in self.problems:
            self.problems.append(f"{_name(urn)}: {text}" if urn else text)


class EngineLog:
    """Saves the engine's complete output to a file for troubleshooting."""

    def __init__(self, path: Path) -> None:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._file = path.open("w", encoding="utf-8")
        path.chmod(0o600)

    def write(self, line: str) -> None:
        """Append a line."""
        self._file.write(line + "\n")
        self._file.flush()

    def close(self) -> None:
        """Close the file."""
        self._file.close()


def _title(step: StepEventMetadata) -> str:
    return f"{_KINDS[step.type]} {_name(step.urn)}"


def _name(urn: str) -> str:
    return urn.rpartition("::")[2]
