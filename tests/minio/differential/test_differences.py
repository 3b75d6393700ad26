"""Every difference between MinIO and Rucket's MinIO profile must be on the migration page."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.clients.locked_environments import GoClient, JavaScriptClient, PythonClient, provide
from tests.minio.differential.known_differences import DIFFERENCES, ERRORS_ON_BOTH
from tests.minio.differential.mc_steps import run_mc_steps
from tests.minio.differential.servers import both_servers
from tests.minio.programs import Mc

_HERE = Path(__file__).parent
_PAGE = _HERE.parents[2] / "docs" / "reference" / "minio.md"
_SDKS = {
    "python": (PythonClient("minio_py", "minio"), str(_HERE / "python_steps.py")),
    "javascript": (JavaScriptClient("minio_js", "minio"),),
    "go": (GoClient("minio_go", "github.com/minio/minio-go/v7", "."),),
}


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with both_servers(tmp_path_factory) as pair:
        yield pair


def _results(client, server, directory):
    if client == "mc":
        return run_mc_steps(Mc(directory), server)
    sdk, *arguments = _SDKS[client]
    variables = {name.upper(): value for name, value in server._asdict().items()}
    command = [*provide(sdk, print), *arguments]
    return json.loads(subprocess.check_output(command, env=variables, timeout=300))


@pytest.mark.parametrize("client", ["mc", *_SDKS])
def test_results_differ_only_in_known_ways(client, servers, tmp_path):
    minio, rucket = servers
    expected = _results(client, minio, tmp_path / "minio")
    found = _results(client, rucket, tmp_path / "rucket")

    differing = {step: found[step] for step in expected if found[step] != expected[step]}
    known = {step: result for _, each, step, result in DIFFERENCES if each == client}
    report = "".join(f"\n{s}:\n  MinIO:  {expected[s]}\n  Rucket: {found[s]}" for s in differing)
    assert differing == known, report
    # A broken step would fail on both servers, and so compare nothing.
    failed = {s for s in expected.keys() - differing if str(found[s]).startswith("error: ")}
    assert failed == ERRORS_ON_BOTH[client], {step: found[step] for step in failed}


def test_the_migration_page_lists_exactly_the_known_differences():
    section = _PAGE.read_text().split("## Differences for applications\n")[1].split("\n#")[0]
    rows = [line.split("|")[1].strip() for line in section.splitlines() if line.startswith("| ")]
    assert set(rows[1:]) == {row for row, *_ in DIFFERENCES}
