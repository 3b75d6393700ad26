"""The archive that is copied to hosts. No package is installed."""

import os
import stat
import tarfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from rucket_platform.hosts import release
from rucket_platform.image import context
from rucket_platform.resources import product_version


def test_two_deployments_at_once_build_one_archive(tmp_path, monkeypatch):
    """Two stacks of one user have their releases in common."""
    sites, both_install = [], threading.Barrier(2)

    def install_dependencies(_lock, site, *_):
        sites.append(site)
        site.mkdir()
        (site / "dependency.py").touch()
        with suppress(threading.BrokenBarrierError):
            both_install.wait(timeout=0.5)

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(release, "install_dependencies", install_dependencies)
    monkeypatch.setattr(release, "install_rucket", lambda *_: None)
    monkeypatch.setattr(release, "compile_folder", lambda *_: None)

    with ThreadPoolExecutor(2) as pool:
        (archive,) = set(pool.map(lambda _: release.build_archive("1", "x86_64", (3, 15)), "ab"))

    assert len(sites) == 1
    with tarfile.open(archive) as file:
        assert {"site/dependency.py", "./bin/rucket"} <= set(file.getnames())


def _one_dependency(_lock, site, *_):
    (site / "dependency").mkdir(parents=True)
    (site / "dependency" / "__init__.py").touch()


@pytest.fixture
def _strict_umask(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    for module in (release, context):
        monkeypatch.setattr(module, "install_dependencies", _one_dependency)
        monkeypatch.setattr(module, "compile_folder", lambda *_: None)
    before = os.umask(0o077)
    yield
    os.umask(before)


@pytest.mark.usefixtures("_strict_umask")
def test_the_archive_is_readable_by_the_service_user_whatever_the_umask():
    """The files belong to root, and the server does not run as root."""
    with tarfile.open(release.build_archive("1", "x86_64", (3, 15))) as file:
        modes = {(entry.isdir(), entry.mode) for entry in file}
        names = file.getnames()

    assert modes == {(True, 0o755), (False, 0o644)}
    assert "./app/rucket/cli/main.py" in names
    assert f"./app/rucket-{product_version()}.dist-info/METADATA" in names


@pytest.mark.usefixtures("_strict_umask")
def test_the_image_is_readable_by_its_user_whatever_the_umask(tmp_path):
    """`COPY` keeps the permissions of the build context."""
    directory = tmp_path / "image"
    context.prepare_context(context.ContextPlan(directory, "amd64"), lambda _: None)

    copied = [path for path in directory.rglob("*") if path.name != "site.sha256"]
    assert {stat.S_IMODE(path.stat().st_mode) for path in copied} == {0o755, 0o644}
    assert stat.S_IMODE((directory / "rucket").stat().st_mode) == 0o755


@pytest.mark.usefixtures("_strict_umask")
def test_only_archives_that_no_project_has_used_recently_are_removed():
    """Projects with different versions of Rucket share the cache."""
    old, recent = (release.build_archive(name, "x86_64", (3, 15)) for name in ("1", "2"))
    os.utime(old.parent, (0, 0))

    release.build_archive("3", "x86_64", (3, 15))

    assert (old.exists(), recent.exists()) == (False, True)
