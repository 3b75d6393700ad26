"""The progress lines of `up` and `preview`."""

import asyncio
import io
import json
import sys
from pathlib import Path

import pytest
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
    return {"resOutputsEvent": {"metadata": step}}


def _message(text, severity="warning", **fields):
    event = {"message": f"{text}\n", "severity": severity, **fields}
    return {"diagnosticEvent": event}


def _preview_update(token):
    return _display(_step("update", token, custom=False), is_preview=True)


def test_a_retained_resource_is_not_shown_as_removed():
    shown = _display(_step("delete", "rucket:platform:Node", retainOnDelete=True))

    assert shown == (1, "  - node ci kept, and dropped from the stack\n")


@pytest.mark.parametrize("kind", ["Contents", "Routing", "Bucket", "UserKeys"])
def test_forgotten_contents_are_not_shown_as_removed(kind):
    assert _display(_step("delete", f"rucket:platform:{kind}", DEPLOYMENT)) == (0, "")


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
    event = {"diagnosticEvent": {"message": text, "severity": "warning"}}

    assert bool(_display(event)[1]) == is_shown


def test_preview_names_each_new_or_changed_item():
    token, paths = "rucket:platform:Contents", ('items["IAM policy a.b"].document', "connection")
    paths += ('items["bucket new"]', 'items["bucket gone"]')
    items = {title: {} for title in ("IAM policy a.b", "bucket new", "bucket same")}
    step = {
        "urn": "::eu",
        "type": token,
        "op": "update",
        "new": {"urn": "::eu", "type": token, "inputs": {"items": items}},
        "detailedDiff": {path: {"diffKind": "update"} for path in paths},
    }

    shown = _display(({"resOutputsEvent": {"metadata": step}}), is_preview=True)

    assert shown[1].splitlines() == [
        "  ~ IAM policy eu-a.b would be changed (document)",
        "  + bucket eu-new would be added to the stack",
    ]


def test_only_the_internal_guards_are_hidden():
    schema = json.loads(asyncio.run(RucketProvider(None).get_schema(None)).schema)

    # A component only groups other resources, and has no changes of its own.
    tokens = [token for token, each in schema["resources"].items() if not each.get("isComponent")]
    hidden = {token for token in tokens if _preview_update(token)[0] == 0}

    internal = ("CatchUp", "ChangeCheck", "DeletionGuard", "Identity", "KeyBackup", "Removals")
    internal += ("Contents", "Routing")  # These show their items instead.
    assert hidden == {f"rucket:platform:{name}" for name in internal}


def test_the_progress_names_the_steps_that_have_not_finished():
    shown, names = [], ("Node", "CatchUp", "Contents", "Endpoint", "Identity")
    steps = [_step("create", f"rucket:platform:{name}")["resOutputsEvent"] for name in names]
    display = EngineDisplay(lambda _: None, shown.append)

    for step in steps:
        display.on_event({"resourcePreEvent": step})
    for kind, step in zip(("resOutputsEvent", "resOpFailedEvent") * 2, steps, strict=False):
        display.on_event({kind: step})

    assert shown[3:] == [
        "waiting for node ci, region ci to catch up, the buckets and identities of ci, 1 more",
        "waiting for region ci to catch up, the buckets and identities of ci, endpoint ci",
        "waiting for the buckets and identities of ci, endpoint ci",
        "waiting for endpoint ci",
        "",
    ]
