"""Renders the chart with Helm, and makes the scripts of its pods importable."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

import pytest
import yaml
from rich.console import Console

from rucket_platform.tools.helm import ensure_helm
from rucket_platform.tools.progress import Progress

CHART: Final = Path(__file__).parents[2] / "infra" / "charts" / "rucket"
sys.path.append(str(CHART / "files"))


@pytest.fixture(scope="module")
def helm() -> str:
    """The executable."""
    return str(ensure_helm(Progress(Console(stderr=True))))


@pytest.fixture
def render(helm, tmp_path):
    """Renders the chart; returns its documents by kind and name."""

    def run(
        values: dict[str, Any], *options: str, chart: Path = CHART
    ) -> dict[tuple[str, str], dict[str, Any]]:
        file = tmp_path / "values.json"
        file.write_text(json.dumps(values))
        command = [helm, "template", "store", str(chart), "--namespace", "eu", "-f", str(file)]
        done = subprocess.run([*command, *options], capture_output=True, text=True, check=False)
        if done.returncode:
            raise ValueError(done.stderr)
        documents = [each for each in yaml.safe_load_all(done.stdout) if each]
        return {(each["kind"], each["metadata"]["name"]): each for each in documents}

    return run
