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

DEPLOYMENT = "rucket:platform:Deployment$rucket:platform:Region$"
MACHINE = "aws:ec2/instance:Instance"


def _run(*events, **options):
    output = io.StringIO()
    display = EngineDisplay(Progress(Console(file=output)).log, print, **options)
    for event in events:
        display.on_event(event)
    return display, output.getvalue()


def _display(*events, **options):
    display, text = _run(*events, **options)
    return display.changes.count, text


def _step(op, token, parents="", **state):
    urn = f"urn:pulumi:test::rucket::{parents}{token}::ci"
    state = {"urn": urn, "type": token, "custom": True, **state}
    step = {"urn": urn, "type": token, "op": op, "new" if op == "create" else "old": state}
    return EngineEvent.from_json({"resOutputsEvent": {"metadata": step}})


def _message(text, severity="warning", **fields):
    event = {"message": f"{text}\n", "severity": severity, **fields}
    return EngineEvent.from_json({"diagnosticEvent": event})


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
    ("kind", "parents", "line"),
    [
        ("UserKeys", DEPLOYMENT, "access keys of ci removed from the stack"),
        ("Bucket", DEPLOYMENT, "bucket ci removed from the stack"),
        ("BucketRouting", DEPLOYMENT, "replication and routing of ci removed from the stack"),
        ("Node", DEPLOYMENT, "node ci removed"),
        ("Bucket", "", "bucket ci removed"),
    ],
)
def test_the_contents_of_a_deployment_only_leave_the_stack(kind, parents, line):
    assert _display(_step("delete", f"rucket:platform:{kind}", parents)) == (1, f"  - {line}\n")


def test_a_replaced_machine_of_another_provider_is_one_change():
    steps = [_step(op, MACHINE) for op in ("delete-replaced", "replace", "create-replacement")]

    assert _display(*steps, is_preview=True) == (
        1,
        f"  - {MACHINE} ci would be removed, to be replaced\n  + {MACHINE} ci would be recreated\n",
    )


def test_components_and_providers_are_hidden():
    steps = _step("create", "my:app:Site", custom=False), _step("update", "pulumi:providers:aws")

    assert _display(*steps) == (0, "")


def test_each_planned_removal_is_one_change_and_an_adoption_is_not_a_warning():
    erasure = "erase bucket photos in region us (3 versions, 12 bytes)"
    texts = f"Plan: {erasure}", f"warning: Plan: {erasure}", "Plan: delete key A", "Adopted user b"

    display, text = _run(*map(_message, texts))

    assert text == f"  - {erasure}\n  - delete key A\n  = adopted user b\n"
    assert (display.changes.count, display.changes.destructive) == (2, [erasure])


@pytest.mark.parametrize(
    ("step", "expected"),
    [
        (_step("delete-replaced", MACHINE), [f"replace {MACHINE} ci"]),
        (_step("delete", MACHINE), [f"delete {MACHINE} ci"]),
        (_step("delete", MACHINE, retainOnDelete=True), []),
        (_step("update", MACHINE), []),
        (_step("delete-replaced", "rucket:platform:HostNode"), ["replace node ci"]),
        (_step("delete", "rucket:platform:Node", inputs={"data": "keep"}), []),
        (_step("delete", "rucket:platform:Node", inputs={"data": "delete"}), ["erase node ci"]),
        (_step("delete", "rucket:platform:HelmRelease"), ["delete release ci"]),
        (
            _step("delete", "rucket:platform:Bucket", inputs={"force_destroy": True}),
            ["erase bucket ci"],
        ),
        (_step("delete", "rucket:platform:Bucket", DEPLOYMENT, inputs={"force_destroy": True}), []),
    ],
)
def test_erasures_and_replacements_are_destructive(step, expected):
    assert _run(step, is_preview=True)[0].changes.destructive == expected


def test_the_pause_for_a_restore_is_not_a_problem():
    urn = f"urn:pulumi:test::rucket::{DEPLOYMENT}rucket:platform:RestorePause::eu-restore"

    display, _ = _run(
        _message("Region eu is ready for its restore.", "error", urn=urn),
        _message("update failed", "error"),
    )

    assert (display.pause, display.problems) == ("Region eu is ready for its restore.", [])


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
    internal += ("Intent", "Removals")
    assert hidden == {f"rucket:platform:{name}" for name in internal}
