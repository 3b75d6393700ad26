"""Machines for tests."""

import subprocess
from pathlib import Path

import pytest

from tests.hosts import machines
from tests.hosts.deployment import machines_or_skip


def test_a_second_run_leaves_the_first_alone(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """It can't make a network of the same name, and takes away its own directory alone. Programs
    of this machine are stood for.
    """
    commands: list[tuple[str, ...]] = []

    def run(*command: str, may_fail: bool = False) -> str:
        del may_fail
        commands.append(command)
        assert command[:3] != ("ip", "netns", "add"), "it exists already"
        return ""

    (tmp_path / "cgroup" / "rkt-11").mkdir(parents=True)
    monkeypatch.setattr(machines, "_run", run)
    monkeypatch.setattr(machines, "_cgroup_roots", lambda: [tmp_path / "cgroup"])

    with pytest.raises(AssertionError, match="exists already"):
        machines.Machines(tmp_path / "second", 1)

    programs = [command[0] for command in commands]
    assert programs == ["mount", "ip", "umount", "umount"]


def test_a_machine_loses_its_power_while_it_sends_and_starts_again_at_once(tmp_path: Path) -> None:
    """Whoever listens isn't told, and waits."""
    running = machines_or_skip(tmp_path / "machines", 1)
    (address,) = running.addresses
    command = [*running.ssh.split(), address, "cat /dev/zero"]
    try:
        with subprocess.Popen(command, stdout=subprocess.PIPE) as listener:
            assert listener.stdout is not None
            assert listener.stdout.read(1) == b"\0"
            running.cut_power(address)
            with pytest.raises(subprocess.TimeoutExpired):
                listener.communicate(timeout=2)
            listener.kill()

        running.restart(address)

        assert running.run(address, "cat /etc/hostname") == "host-11\n"
    finally:
        running.close()
