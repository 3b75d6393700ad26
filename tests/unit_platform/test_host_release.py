"""The archive that is copied to hosts. No package is installed."""

import tarfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from rucket_platform.hosts import release


def test_two_deployments_at_once_build_one_archive(tmp_path, monkeypatch):
    """Two stacks of one checkout have their releases in common."""
    lock = tmp_path / "platform" / "locks" / "server.txt"
    lock.parent.mkdir(parents=True)
    lock.touch()
    sites, both_install = [], threading.Barrier(2)

    def install_dependencies(_lock, site, *_):
        sites.append(site)
        site.mkdir()
        (site / "dependency.py").touch()
        with suppress(threading.BrokenBarrierError):
            both_install.wait(timeout=0.5)

    monkeypatch.setattr(release, "_REPOSITORY", tmp_path)
    monkeypatch.setattr(release, "install_dependencies", install_dependencies)
    monkeypatch.setattr(release, "install_rucket", lambda *_: None)
    monkeypatch.setattr(release, "compile_folder", lambda *_: None)

    with ThreadPoolExecutor(2) as pool:
        (archive,) = set(pool.map(lambda _: release.build_archive("1", "x86_64", (3, 11)), "ab"))

    assert len(sites) == 1
    with tarfile.open(archive) as file:
        assert {"site/dependency.py", "./bin/rucket"} <= set(file.getnames())
