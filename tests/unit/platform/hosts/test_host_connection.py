"""What is sent to hosts, and how logins are bounded and retried. A script stands in for OpenSSH."""

import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from rucket_platform.errors import HostUnreachable
from rucket_platform.faults.host_agent import INJECT_FAULT
from rucket_platform.hosts import bundle, connection
from rucket_platform.hosts.agent import main, messages
from rucket_platform.hosts.connection import call
from tests.unit.platform.hosts.fake_hosts import EU, ssh

_DROPPED = "echo 'kex_exchange_identification: read: Connection reset by peer' >&2; exit 255"


def _connect(_: object = None) -> messages.ConnectResponse:
    return call(EU, messages.CONNECT, messages.ConnectRequest(addresses=[]))


@pytest.mark.parametrize("entry", [messages.FACTS.program, INJECT_FAULT.program])
def test_the_agent_needs_only_the_standard_library(tmp_path: Path, entry: str) -> None:
    (tmp_path / "agent.py").write_bytes(bundle.program(entry))
    command = [sys.executable, "-I", "-S", "-B", "agent.py"]

    done = subprocess.run(command, cwd=tmp_path, input=b"?\n", capture_output=True, check=False)

    assert b"JSONDecodeError" in done.stderr  # every module was imported before the request


def test_the_production_agent_handles_all_its_operations_and_injects_no_faults() -> None:
    operations = {one for one in vars(messages).values() if isinstance(one, messages.Operation)}

    assert {route.operation for route in main.ROUTES} == operations
    for word in (b"inject_fault", b"iptables", b"SIGSTOP", b"fallocate"):
        assert word not in bundle.program(messages.APPLY.program)
        assert word in bundle.program(INJECT_FAULT.program)


def test_a_dropped_login_is_retried(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(connection, "_RETRY_DELAYS_S", (0, 0))
    attempts = tmp_path / "attempts"
    drop_twice = f"echo >> {attempts}; [ $(wc -l < {attempts}) = 3 ] || {{ {_DROPPED}; }}"
    ssh(monkeypatch, tmp_path, f"{drop_twice}; cat > /dev/null; echo '{{\"failed\": {{}}}}'")

    assert _connect() == {"failed": {}}


@pytest.mark.parametrize(
    ("script", "count"),
    [
        (_DROPPED, 3),
        ("echo; echo 'Connection closed by remote host' >&2; exit 255", 1),
        ("echo 'No route to host' >&2; exit 255", 1),
    ],
    ids=["always dropped", "request may have run", "host is off"],
)
def test_retries_are_bounded_and_never_repeat_a_request(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, script: str, count: int
) -> None:
    monkeypatch.setattr(connection, "_RETRY_DELAYS_S", (0, 0))
    ssh(monkeypatch, tmp_path, f"echo >> {tmp_path}/attempts; {script}")

    with pytest.raises(HostUnreachable):
        _connect()

    assert (tmp_path / "attempts").read_text() == "\n" * count


@pytest.mark.timeout(300)
def test_few_logins_but_all_requests_run_at_once(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The nodes of a new cluster become ready only together."""
    count = 14
    monkeypatch.setattr(connection, "_LOGIN_WAIT_S", 300)
    for name in ("logins", "requests"):
        (tmp_path / name).mkdir()
    script = f"""
        cd {shlex.quote(str(tmp_path))}
        touch logins/$$; cat > /dev/null; sleep 0.2; ls logins | wc -l >> counts; rm logins/$$
        echo; touch requests/$$
        until [ $(ls requests | wc -l) = {count} ]; do sleep 0.2; done
        echo '{{"failed": {{}}}}'
    """
    ssh(monkeypatch, tmp_path, script)

    with ThreadPoolExecutor(count) as threads:
        list(threads.map(_connect, range(count)))

    assert max(map(int, (tmp_path / "counts").read_text().split())) < 10
