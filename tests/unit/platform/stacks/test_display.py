"""The progress lines of `up` and `preview`."""

import asyncio
import io
import json

from pulumi.automation import EngineEvent, OpType, ResOutputsEvent, StepEventMetadata
from rich.console import Console

from rucket_platform.provider.rucket_provider import RucketProvider
from rucket_platform.stacks.display import EngineDisplay
from rucket_platform.tools.progress import Progress


def _preview_update(token):
    output = io.StringIO()
    display = EngineDisplay(Progress(Console(file=output)), print, is_preview=True)
    step = StepEventMetadata(OpType.UPDATE, f"urn:pulumi:test::rucket::{token}::ci", token, "")
    display.on_event(EngineEvent(0, 0, res_outputs_event=ResOutputsEvent(step)))
    return display.change_count, output.getvalue()


def test_preview_shows_a_changed_iam_policy():
    expected = (1, "  ~ IAM policy ci would be changed\n")

    assert _preview_update("rucket:platform:IamPolicy") == expected


def test_only_the_internal_guards_are_hidden():
    schema = json.loads(asyncio.run(RucketProvider(None).get_schema(None)).schema)

    # A component only groups other resources, and has no changes of its own.
    tokens = [token for token, each in schema["resources"].items() if not each.get("isComponent")]
    hidden = {token for token in tokens if _preview_update(token)[0] == 0}

    internal = ("AccessKey", "ChangeCheck", "Identity", "KeyBackup", "RemovalGuard")
    assert hidden == {f"rucket:platform:{name}" for name in internal}
