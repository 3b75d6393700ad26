"""A refresh compares the live objects of a release with the state.

Scripts replace Helm and kubectl. `tests/kubernetes/test_recovery.py` uses the real programs.
"""

import json
import shutil

import pytest

from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.stacks.status import check_nodes
from rucket_platform.substrates.helm_releases import CHART, HelmReleases, chart_digest
from tests.unit.platform.provider.fake_helm import helm, inputs
from tests.unit.platform.provider.fake_nodes import FakeSubstrate

__all__ = ["helm"]  # a fixture

VALUES = {"replicaCount": 3}
STATE = {**inputs("eu", "r:1"), "values": {**VALUES, "settings": {}}, "chart": "1234"}
DEPLOYED = {"status": "deployed", "description": "Rucket deployed chart 1234"}
MANIFEST = "---\n# Source: statefulset.yaml\nkind: StatefulSet\nmetadata: {name: eu}\n"


def stateful_set(replicas=3, ready_count=3):
    return {
        "kind": "StatefulSet",
        "metadata": {"name": "eu", "annotations": {"checksum/pod": "a"}, "generation": replicas},
        "spec": {"replicas": replicas},
        "status": {"readyReplicas": ready_count},
    }


def refresh(folder, live, *, may_patch=True, **record):
    release = {"info": DEPLOYED, "config": VALUES, "manifest": MANIFEST, **record}
    for name, document in (("release", release), ("live", live), ("applied", stateful_set())):
        (folder / name).write_text(json.dumps(document) if document else "")
    (folder / "answer").write_text(f"cat {folder}/release")
    apply = f"cat {folder}/applied" if may_patch else "exit 1"
    (folder / "kubectl_answer").write_text(
        f'case "$*" in *--dry-run=server*) {apply} ;; *) cat {folder}/live ;; esac'
    )
    return HelmReleaseKind(HelmReleases()).read("eu/eu", STATE, STATE).state["status"]


@pytest.mark.parametrize(
    ("live", "record", "problem"),
    [
        (None, {}, "StatefulSet eu is missing"),
        (stateful_set(0, 0), {}, "StatefulSet eu was changed"),
        (stateful_set(3, 1), {}, "1 of 3 pods are ready"),
        (stateful_set(), {"config": {"replicaCount": 5}}, "differs from the last successful"),
        (stateful_set(), {"info": {**DEPLOYED, "description": "Rollback to 1"}}, "differs from"),
        (stateful_set(), {"info": {"status": "pending-rollback"}}, "status pending-rollback"),
    ],
)
def test_drift_is_reported_with_its_cause(helm, caplog, live, record, problem):
    assert refresh(helm, live, **record) != "running"
    assert problem in caplog.text


@pytest.mark.parametrize("may_patch", [True, False])
@pytest.mark.parametrize("ready_count", [3, 2])
def test_unchanged_objects_with_a_ready_majority_need_no_update(helm, ready_count, may_patch):
    assert refresh(helm, stateful_set(3, ready_count), may_patch=may_patch) == "running"


def test_status_compares_the_decrypted_values(helm):
    values = {**VALUES, "image": {"tag": "1"}}
    refresh(helm, stateful_set(), config={**values, "auth": {"secretKey": "a"}})
    secret = {"4dabf18193072939515e22adb298388d": "1b", "plaintext": '"a"'}
    exported = {**STATE, "values": {**values, "auth": {"secretKey": secret}}}

    (view,) = check_nodes([{"type": HelmReleaseKind.token, "outputs": exported}], FakeSubstrate())

    assert (view.status, view.failure) == ("running", "")


def test_a_changed_chart_updates_the_release_in_place(tmp_path):
    same, changed = (shutil.copytree(CHART, tmp_path / name) for name in ("same", "changed"))
    (same / "files" / "guard.pyc").touch()
    (changed / "files" / "guard.py").write_text("")

    effects = HelmReleaseKind(HelmReleases()).diff(STATE, {**STATE, "chart": chart_digest()})

    assert chart_digest(same) == chart_digest() != chart_digest(changed)
    assert effects == {"chart": Effect.UPDATE}
