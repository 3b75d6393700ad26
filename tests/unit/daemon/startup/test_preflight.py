"""What is found out before any process is started."""

import fcntl
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from rucket.config.settings import Settings
from rucket.daemon.startup.preflight import check_addresses, check_member_addresses, check_tls
from rucket.datadir.access import prepare_data_directory
from rucket.datadir.ownership import check_ownership
from rucket.model.errors import ConfigurationError, DataDirectoryError, OperatingError
from rucket.net.certificate_dates import validity_problem
from rucket.runtime.system import SystemClock
from tests.support.certificates import write_certificate
from tests.support.server import free_port_pair

NOBODY = 65534

LIMITED = """
import resource, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (64, int(sys.argv[1])))
from rucket.daemon.startup.preflight import check_open_files
from rucket.config.settings import Settings
from rucket.observe.log import configure_logging
configure_logging("info", pretty=True, process="test")
check_open_files(Settings())
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""


def check_with_limit(limit: int) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", LIMITED, str(limit)], capture_output=True, text=True, check=False
    )


def test_too_few_open_files_are_refused() -> None:
    """The message names the limit and what it has to be."""
    ran = check_with_limit(100)

    assert ran.returncode != 0
    assert "the open file limit is 100, but a server needs at least 256" in ran.stderr


def test_few_open_files_are_complained_about() -> None:
    """But used as far as they go."""
    ran = check_with_limit(1000)

    assert ran.stdout == "1000\n"
    assert "the open file limit is low" in ran.stderr
    assert "limit=1000" in ran.stderr
    assert "advised=5184" in ran.stderr


def test_enough_open_files_are_taken_in_silence() -> None:
    """The soft limit is raised to the hard one."""
    ran = check_with_limit(5000)

    assert (ran.stdout, ran.stderr) == ("5000\n", "")


def test_a_file_is_no_data_directory(tmp_path: Path) -> None:
    """Nor is anything below one."""
    path = tmp_path / "file"
    path.touch()

    for taken in (path, path / "below"):
        with pytest.raises(DataDirectoryError, match="can't be used"):
            prepare_data_directory(taken)


@pytest.mark.parametrize("name", ["index/index.db", "wal/0000000002.wal", "wal"])
def test_files_that_root_left_are_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """With what to do; a server that can't write them would look ready."""
    for segment in ("wal/0000000001.wal", "wal/0000000002.wal", "index/index.db"):
        file = tmp_path / segment
        file.parent.mkdir(exist_ok=True)
        file.touch()
        file.chmod(0o666)
    for directory in (tmp_path, tmp_path / "wal", tmp_path / "index"):
        directory.chmod(0o777)
    monkeypatch.chdir(tmp_path)  # nobody else may look at the directories above it
    user = os.geteuid()
    os.seteuid(NOBODY if user == 0 else user)
    try:
        check_ownership(Path())
        os.seteuid(user)
        (tmp_path / name).chmod(0o555)
        os.seteuid(NOBODY if user == 0 else user)

        with pytest.raises(DataDirectoryError, match=rf"cannot write to {name}. Use `chown -R`"):
            check_ownership(Path())
    finally:
        os.seteuid(user)


def test_the_lock_is_held_by_who_inherits_it(tmp_path: Path) -> None:
    """A child that outlives its supervisor for a moment still keeps others out."""
    descriptor = prepare_data_directory(tmp_path / "a" / "b")
    inherited = os.dup(descriptor)
    os.close(descriptor)

    with pytest.raises(DataDirectoryError, match=f"pid {os.getpid()}"):
        prepare_data_directory(tmp_path / "a" / "b")

    fcntl.flock(inherited, fcntl.LOCK_UN)
    os.close(inherited)
    os.close(prepare_data_directory(tmp_path / "a" / "b"))


@pytest.mark.parametrize("content", [None, "no certificate"], ids=["missing", "nonsense"])
def test_a_certificate_that_cannot_be_used_is_told(tmp_path: Path, content: str | None) -> None:
    """Before the gateways would fail, one after the other."""
    path = tmp_path / "cert.pem"
    if content is not None:
        path.write_text(content)

    with pytest.raises(ConfigurationError, match=r"server\.tls_cert .*cert\.pem"):
        check_tls(Settings(server={"tls_cert": path, "tls_key": path}))  # type: ignore[arg-type]


def _member(port: int, host: str = "127.0.0.1", s3_port: int = 9000) -> Settings:
    return Settings(
        server={"bind": f"127.0.0.1:{s3_port}"},
        cluster={
            "node_id": "a",
            "peers": [f"a={host}:{port}", "b=10.0.0.2:9002", "c=10.0.0.3:9002"],
            "secret": "x" * 32,
        },
    )


def test_a_port_for_members_that_somebody_has_is_named() -> None:
    """Each of the two."""
    first = free_port_pair()
    for port in (first, first + 1):
        with (
            socket.create_server(("127.0.0.1", port)),
            pytest.raises(OperatingError, match=rf":{port} \(a in cluster.peers\): Address"),
        ):
            check_member_addresses(_member(first))


def test_an_address_for_members_that_isnt_here_is_named() -> None:
    """Behind NAT, another one is needed."""
    with pytest.raises(OperatingError, match=r"Cannot assign .*. To fix this, set cluster.bind"):
        check_member_addresses(_member(9002, "192.0.2.1"))


@pytest.mark.parametrize("port", [8999, 9000, 9001])
def test_members_dont_talk_where_clients_do(port: int) -> None:
    """S3's port is easily written for that of members."""
    with pytest.raises(ConfigurationError, match=r"cluster.peers and .* both need port 900"):
        check_member_addresses(_member(port))


def _region(port: int, **sections: dict[str, Any]) -> Settings:
    return Settings(
        server={"region": "eu", "bind": f"127.0.0.1:{free_port_pair()}"},
        geo={"regions": (f"eu=127.0.0.1:{port}", "us=127.0.0.1:9005"), "secret": "s" * 32},
        **sections,
    )


def test_a_port_for_other_regions_that_another_server_has_is_named() -> None:
    """Both would share it, each with half of the connections."""
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(OperatingError, match=rf":{port} \(geo.regions\): Address"):
            check_addresses(_region(port))


def test_members_dont_talk_where_regions_do() -> None:
    """The port above that of a member is for blobs."""
    cluster = _member(9002).cluster.model_dump(include={"node_id", "peers", "secret"})
    with pytest.raises(
        ConfigurationError, match=r"cluster.peers and geo.regions both need port 9003"
    ):
        check_member_addresses(_region(9003, cluster=cluster))


def test_members_and_regions_may_share_a_port_on_different_addresses() -> None:
    """As where regions are reached through a network interface of their own."""
    first = free_port_pair()
    cluster = _member(first).cluster.model_dump(include={"node_id", "peers", "secret"})
    settings = _region(first + 1, cluster=cluster)
    geo = settings.geo.model_copy(update={"bind": f"127.0.0.2:{first + 1}"})

    check_member_addresses(settings.model_copy(update={"geo": geo}))


def test_a_certificate_that_clients_refuse_is_told_of(tmp_path: Path) -> None:
    """It can be used, and nobody who connects would take it."""
    write_certificate(tmp_path, "127.0.0.1")
    now_ms, week_ms = SystemClock().wall_ms(), 7 * 24 * 60 * 60 * 1000

    assert validity_problem(tmp_path / "cert.pem", now_ms) == ""
    assert "it expired on 20" in validity_problem(tmp_path / "cert.pem", now_ms + week_ms)
    assert "is not valid before 20" in validity_problem(tmp_path / "cert.pem", now_ms - week_ms)
