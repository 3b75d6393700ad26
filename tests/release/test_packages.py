"""The wheel and the source archive, each installed outside the checkout."""

import shlex
import shutil
from pathlib import Path
from zipfile import ZipFile

import pytest

from tests.installed.environments import install, use_free_ports, user_terminal
from tests.release.artifacts import VERSION, artifact, verify_options

WHEEL = f"release/rucket-{VERSION}-py3-none-any.whl"
SOURCE_ARCHIVE = f"release/rucket-{VERSION}.tar.gz"


def differences_from_the_wheel(venv):
    (site,) = venv.glob("lib/*/site-packages")
    installed = {
        str(path.relative_to(site)): path.read_bytes()
        for package in ("rucket", "rucket_platform")
        for path in (site / package).rglob("*")
        if path.is_file()
    }
    with ZipFile(artifact(WHEEL)) as wheel:
        packed = {name: wheel.read(name) for name in wheel.namelist() if ".dist-info/" not in name}
    return sorted({name for name, _ in installed.items() ^ packed.items()})


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("name", "file", "template"), [("wheel", WHEEL, "local"), ("source", SOURCE_ARCHIVE, "single")]
)
def test_the_package_deploys_a_stack_that_passes_verify(tmp_path, name, file, template):
    venv = install(Path(shutil.copy(artifact(file), tmp_path)), tmp_path)
    assert differences_from_the_wheel(venv) == []

    with user_terminal(venv, tmp_path) as terminal:
        terminal.type(". .venv/bin/activate")
        assert terminal.type("rucket --version").out == f"rucket {VERSION}\n"
        terminal.type(f"rucketctl init --template {template}")
        use_free_ports(Path(terminal.environment["PWD"], f"Pulumi.{template}.yaml"))
        terminal.type("rucketctl up")
        terminal.type(f"rucketctl verify --stack {template} {shlex.join(verify_options(name))}")
        terminal.type("rucketctl down")
