"""The settings in the examples for containers are settings of the server.

The example for Kubernetes is what the Helm chart makes, and its tests look at it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import yaml

from rucket.config.from_minio.minio import MinioCommand, translate
from rucket.config.sources import load_settings
from tests.support.paths import REPOSITORY

if TYPE_CHECKING:
    from pathlib import Path

_EXAMPLES = REPOSITORY / "docs" / "examples"
_SECRET = "a-secret-of-32-characters-for-tests"


def _environments(*, for_minio: bool = False) -> list[dict[str, str]]:
    found = []
    for path in (_EXAMPLES / "compose").glob("*.yaml"):
        services = yaml.safe_load(path.read_text())["services"].values()
        found += [service["environment"] for service in services]
    return [each for each in found if ("MINIO_ROOT_USER" in each) == for_minio]


@pytest.mark.parametrize("environment", _environments())
def test_examples_set_what_there_is(
    environment: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """With secrets in their places."""
    for name, value in environment.items():
        monkeypatch.setenv(name, _SECRET if value.startswith("${") else value)
    settings = load_settings(None, {})
    assert settings.auth.access_key == _SECRET
    assert settings.cluster.is_enabled == ("RUCKET__CLUSTER__SECRET" in environment)


@pytest.mark.parametrize("environment", _environments(for_minio=True))
def test_the_minio_examples_set_no_ignored_variable(
    environment: dict[str, str], tmp_path: Path
) -> None:
    translation = translate(
        MinioCommand([str(tmp_path)]), environment | {"MINIO_ROOT_PASSWORD": _SECRET}
    )

    assert translation.settings.auth.access_key == environment["MINIO_ROOT_USER"]
    assert translation.warnings == ()
