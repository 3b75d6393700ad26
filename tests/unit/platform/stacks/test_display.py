"""The progress lines of `up` and `preview`."""

import asyncio
import io
import json
import sys
from pathlib import Path

import pytest
from pulumi.automation import EngineEvent, OpType, ResOutputsEvent, StepEventMetadata
from rich.console import Console

from rucket_platform.provider.rucket_provider import RucketProvider
from rucket_platform.stacks.display import EngineDisplay
from rucket_platform.tools.progress import Progress


def _display(*events, **options):
    output = io.StringIO()
    display = EngineDisplay(Progress(Console(file=output)), print, **options)
    for event in events:
        display.on_event(event)
    return display.change_count, output.getvalue()


def _preview_update(token):
    step = StepEventMetadata(OpType.UPDATE, f"urn:pulumi:test::rucket::{token}::ci", token, "")
    return _display(EngineEvent(0, 0, res_outputs_event=ResOutputsEvent(step)), is_preview=True)


@pytest.mark.parametrize(
    ("is_retained", "verb"), [(False, "removed"), (True, "removed from the stack")]
)
def test_a_bucket_that_stays_on_the_server_is_not_shown_as_removed(is_retained, verb):
    old = {"urn": "::backups", "type": "rucket:platform:Bucket", "retainOnDelete": is_retained}
    step = {**old, "op": "delete", "old": old}

    shown = _display(EngineEvent.from_json({"resOutputsEvent": {"metadata": step}}))

    assert shown == (1, f"  - bucket backups {verb}\n")


@pytest.mark.parametrize(
    ("kind", "parent", "parent_ops", "line"),
    [
        ("UserKeys", "Region", [], "access keys of ci removed from the stack"),
        ("Bucket", "Region", ["refresh"], "bucket ci removed from the stack"),
        ("UserKeys", "Region", ["refresh", "same"], "access keys of ci removed"),
        ("Bucket", "Region", ["update"], "bucket ci removed"),
        ("Node", "Region", [], "node ci removed"),
        ("Bucket", "Other", [], "bucket ci removed"),
    ],
)
def test_the_contents_of_a_removed_region_only_leave_the_stack(kind, parent, parent_ops, line):
    token = f"rucket:platform:{parent}"
    urn = f"urn:pulumi:test::rucket::rucket:platform:Deployment${token}::eu"
    old = {"urn": "::ci", "type": f"rucket:platform:{kind}", "parent": urn}
    events = [
        *({"resourcePreEvent": {"metadata": {"urn": urn, "op": op}}} for op in parent_ops),
        {"resOutputsEvent": {"metadata": {**old, "op": "delete", "old": old}}},
    ]

    assert _display(*map(EngineEvent.from_json, events)) == (1, f"  - {line}\n")


@pytest.mark.parametrize(
    ("directory", "is_shown"), [(Path(sys.executable).parent, False), ("/opt/other", True)]
)
def test_only_the_provider_of_another_installation_causes_a_warning(directory, is_shown):
    text = f"warning: using pulumi-resource-rucket from $PATH at {directory}/pulumi-resource-rucket"
    event = EngineEvent.from_json({"diagnosticEvent": {"message": text, "severity": "warning"}})

    assert bool(_display(event)[1]) == is_shown


def test_preview_shows_a_changed_iam_policy():
    expected = (1, "  ~ IAM policy ci would be changed\n")

    assert _preview_update("rucket:platform:IamPolicy") == expected


def test_only_the_internal_guards_are_hidden():
    schema = json.loads(asyncio.run(RucketProvider(None).get_schema(None)).schema)

    # A component only groups other resources, and has no changes of its own.
    tokens = [token for token, each in schema["resources"].items() if not each.get("isComponent")]
    hidden = {token for token in tokens if _preview_update(token)[0] == 0}

    internal = ("AccessKey", "CatchUp", "ChangeCheck", "Identity", "KeyBackup", "RemovalGuard")
    assert hidden == {f"rucket:platform:{name}" for name in internal}
