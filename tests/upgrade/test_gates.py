"""Only the replay rules and the conversions know releases before the previous release."""

import ast
import re

from rucket.model import feature_versions
from rucket.model.messages.region_versions import OLDEST_REGION_VERSION
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, PREVIOUS_CLUSTER_VERSION
from tests.functional.previous_release import BEFORE, VERSION_BEFORE
from tests.support.paths import REPOSITORY
from tests.upgrade.deployments import RELEASES

_VERSION = re.compile(
    r"(cluster|peer|local|announced|newest|since)_version|feature_level", re.IGNORECASE
)
_OLD_GATES = "rucket.state.replay_versions"


def _sources():
    for path in sorted((REPOSITORY / "rucket").rglob("*.py")):
        yield path.relative_to(REPOSITORY), path.read_text()


def _may_know_old_releases(path):
    return path.parts[1] in ("state", "upgrade")


def _old_gates(source, predicates=()):
    """Returns the code that uses an old gate, or compares a cluster version with an old number."""
    found = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom):
            names = {f"{node.module}.{each.name}" for each in node.names}
            if _OLD_GATES in {node.module, *names} or names.intersection(predicates):
                found.append(ast.unparse(node))
        elif isinstance(node, ast.Compare):
            sides = [node.left, *node.comparators]
            has_old_number = any(
                isinstance(each, ast.BinOp) and "CLUSTER_VERSION" in ast.unparse(each)
                if not isinstance(each, ast.Constant)
                else isinstance(each.value, int) and each.value > 0
                for each in sides
            )
            if has_old_number and _VERSION.search(ast.unparse(node)):
                found.append(ast.unparse(node))
    return found


def _predicates():
    """Returns the functions that do nothing but compare the cluster version with an old gate."""
    found = set()
    for path, source in _sources():
        if _OLD_GATES in source:
            module = ".".join(path.with_suffix("").parts)
            found |= {
                f"{module}.{node.name}"
                for node in ast.parse(source).body
                if isinstance(node, ast.FunctionDef)
                and re.fullmatch(
                    r"return cluster_version\(\w+\) [<>]=? \w+_VERSION", ast.unparse(node.body[-1])
                )
            }
    return found


def test_no_gate_for_an_old_release_stands_outside_state_and_upgrade():
    predicates = _predicates()
    gates = {
        str(path): _old_gates(source, predicates)
        for path, source in _sources()
        if not _may_know_old_releases(path) and ("_version" in source.lower() or "state" in source)
    }

    assert predicates
    assert {path: found for path, found in gates.items() if found} == {}


def test_every_form_of_an_old_gate_is_found():
    for source in (
        "from rucket.state.replay_versions import IAM_VERSION",
        "from rucket.state import replay_versions",
        "from rucket.state.iam.indexing import supports_iam_records",
        "cluster_version(snapshot) >= 7",
        "handshake.cluster_version < PREVIOUS_CLUSTER_VERSION - 1",
    ):
        assert _old_gates(source, _predicates()), source


def test_all_other_gates_are_for_the_previous_release():
    gates = {value for name, value in vars(feature_versions).items() if name.endswith("_VERSION")}

    assert gates <= {NEWEST_CLUSTER_VERSION}, "delete the gates that a release has outdated"
    assert OLDEST_REGION_VERSION == PREVIOUS_CLUSTER_VERSION == VERSION_BEFORE
    assert RELEASES[-1] == BEFORE


def test_no_other_module_declares_a_gate():
    gate = re.compile(r"^(?!\w*(FORMAT|PROTOCOL))\w+_VERSION(: Final)? = \d+", re.MULTILINE)
    declaring = {path.stem for path, source in _sources() if gate.search(source)}

    assert declaring == {
        "feature_versions",
        "replay_versions",
        "region_versions",
        "cluster_version",
    }
