"""A first `up` in Kubernetes that fails, by the real engine; a program stands for Helm."""

import json
import os
from pathlib import Path
from typing import Final

from tests.deploy.project import STACK, Project

_HELM: Final = """#!/bin/sh
cd "$(dirname "$0")"
case "$1" in
upgrade) cat >values; echo 'Error: context deadline exceeded' >&2; exit 1 ;;
status) echo '{"info": {"status": "failed"}}' ;;
get) cat values ;;
uninstall) touch uninstalled ;;
esac
"""


def test_down_removes_a_release_that_never_was_ready(tmp_path: Path) -> None:
    """Its pods stay until then, to say why; the state has its secrets encrypted."""
    for name, text in (("helm", _HELM), ("kubectl", "#!/bin/sh\ncat >/dev/null\n")):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    programs = {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}"}
    project = Project(tmp_path / "project")
    region = {"name": "eu", "kubernetes": {"namespace": "store"}}
    project.declare(
        {"substrate": "kubernetes", "image": "rucket:1", "tls": {}, "regions": [region]}
    )

    refused = project.run("up", expect=1, extra=programs).err

    assert "eu-pods: release eu in namespace store: context deadline exceeded" in refused
    assert not (tmp_path / "uninstalled").exists()
    secret = json.loads((tmp_path / "values").read_text())["auth"]["secretKey"]
    states = [path.read_text() for path in project.state.rglob(f"stacks/**/{STACK}.json")]
    assert states
    assert not any(secret in state for state in states)
    project.run("down", extra=programs)
    assert (tmp_path / "uninstalled").exists()
