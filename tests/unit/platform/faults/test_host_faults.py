"""Hosts that are broken on purpose. No host is touched: a program stands for OpenSSH."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import subprocess
from typing import TYPE_CHECKING

import pytest

from rucket_platform.errors import FaultError
from rucket_platform.faults import host_agent
from rucket_platform.faults.hosts import HostFault
from rucket_platform.hosts.agent import (
    layout,
    system,
)
from rucket_platform.hosts.agent.messages import Refused
from rucket_platform.targets.stack import hosts_of
from rucket_platform.wait import wait_until
from tests.unit.platform.faults.fake_host import OWNER, host, resources, ssh

if TYPE_CHECKING:
    from pathlib import Path


def test_the_hosts_of_a_region_are_found_in_its_stack() -> None:
    """With all ports of its network, and whether somebody wants to keep its data."""
    assert host().ports == (9000, 9001, 9002)
    assert (host().keeps_data, host("delete").keeps_data) == (True, False)
    assert hosts_of(resources(), "us") == ()


@pytest.mark.parametrize("fault", HostFault)
def test_a_host_is_broken_and_mended_by_ssh(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, fault: HostFault
) -> None:
    """It is told whose node it has to have, and for how long at most."""
    journal = ssh(monkeypatch, tmp_path)

    boot_id = host().inject_fault(fault)
    host().clear_fault(fault, boot_id)

    asked = [json.loads(line) for line in journal.read_text().splitlines()]
    assert [one["operation"] for one in asked] == ["inject_fault", "clear_fault", "observe"]
    assert asked[0]["fault"] == fault.name
    assert asked[0]["owner"] == OWNER
    assert asked[0]["lasts_s"] == 300


def test_a_host_that_cannot_be_broken_says_why(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """With its name."""
    ssh(monkeypatch, tmp_path, refused="the host can't be cut off without nftables")

    with pytest.raises(FaultError, match=r"host a \(10\.0\.0\.1\): the host can't be cut off"):
        host().inject_fault(HostFault.CUT_OFF)


def test_a_host_of_somebody_else_is_left_alone(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Nothing is run there."""
    monkeypatch.setattr(layout, "SETTINGS", tmp_path)
    monkeypatch.setattr(system, "run", lambda *command, **_: pytest.fail(f"ran {command}"))
    (tmp_path / "node.json").write_text(json.dumps({**OWNER, "stack": "other"}))

    for fault in HostFault:
        with pytest.raises(Refused, match="node eu/eu-1 of stack test is not installed"):
            host_agent.inject_fault({"fault": fault.name, "owner": OWNER})


def test_a_host_answers_before_it_reboots(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The reboot ends the connection that the answer takes; here programs stand for systemd's."""
    down = tmp_path / "down"
    programs = {
        "systemctl": f'case "$*" in *reboot*) touch {down} ;; esac',
        "systemd-run": 'while [ "${1#--}" != "$1" ]; do shift; done; "$@" >/dev/null 2>&1 &',
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(layout, "SETTINGS", tmp_path)
    (tmp_path / "node.json").write_text(json.dumps(OWNER))

    answer = host_agent.inject_fault({"fault": "REBOOT", "owner": OWNER, "data_dir": str(tmp_path)})

    assert answer["boot_id"]
    assert not down.exists()
    wait_until(down.exists, timeout_s=30, description="the host to go down")


@pytest.mark.parametrize("is_ended", [True, False], ids=["mended", "forgotten"])
def test_a_fault_ends_when_it_is_mended_or_its_time_is_over(
    tmp_path: Path, *, is_ended: bool
) -> None:
    """Whoever began it may be gone by then."""
    undone = tmp_path / "undone"
    started = tmp_path / "started"
    command = host_agent.delayed_undo_command(f"touch {undone}", 60 if is_ended else 1)
    command[-1] = f"{command[-1].replace('sleep', f'touch {started}; sleep')}"
    process = subprocess.Popen(command, start_new_session=True)
    wait_until(started.exists, timeout_s=10, description="the wait to begin")
    assert not undone.exists()

    if is_ended:
        os.killpg(process.pid, signal.SIGTERM)  # as systemd ends a unit

    process.wait(timeout=20)
    assert undone.exists()


def test_a_fault_is_taken_back_whole_however_often_its_unit_is_told_to_end(tmp_path: Path) -> None:
    """Systemd tells all processes that it finds in a unit, those too that have just begun."""
    begun, undone = tmp_path / "begun", tmp_path / "undone"
    undo = f"touch {begun}; sleep 1 && touch {undone}"
    waiting = tmp_path / "waiting"
    command = host_agent.delayed_undo_command(undo, 60)
    command[-1] = command[-1].replace("sleep 60", f"touch {waiting}; sleep 60")
    process = subprocess.Popen(command, start_new_session=True)
    wait_until(waiting.exists, timeout_s=10, description="the wait to begin")

    os.killpg(process.pid, signal.SIGTERM)
    wait_until(begun.exists, timeout_s=10, description="the fault to be taken back")
    os.killpg(process.pid, signal.SIGTERM)

    process.wait(timeout=20)
    assert undone.exists()


@pytest.mark.skipif(
    shutil.which("nft") is None or os.geteuid() != 0, reason="needs nftables, and root"
)
def test_nftables_understands_how_a_host_is_cut_off() -> None:
    """Nothing is changed by looking."""
    rules = host_agent.nftables_rules([9000, 9002, 9002])

    done = subprocess.run(["nft", "--check", rules], capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr


@pytest.mark.skipif(
    shutil.which("iptables") is None or os.geteuid() != 0, reason="needs iptables, and root"
)
def test_a_host_is_cut_off_by_rules_that_can_be_taken_back() -> None:
    """With iptables, in a network of its own: nothing else notices."""
    begin, end = host_agent.partition_commands(list(range(9000, 9020)))
    script = "; ".join(["set -e", *map(shlex.join, begin), "iptables -S", "echo --", end])
    alone = ["unshare", "--net", "sh", "-c", f"{script}; iptables -S; ip6tables -S"]

    done = subprocess.run(alone, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr
    cut, joined = done.stdout.split("--\n")
    assert cut.count("-j DROP") == 4
    assert "9000,9001,9002" in cut
    assert "DROP" not in joined


def test_a_disk_is_filled_and_freed(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """By as much as the file system gives."""
    room_bytes = 10_000_000
    taken: list[int] = []

    def allocate(_: int, start_bytes: int, size_bytes: int) -> None:
        if start_bytes + size_bytes > room_bytes:
            raise OSError(28, "No space left on device")
        taken.append(size_bytes)

    monkeypatch.setattr(os, "posix_fallocate", allocate)
    monkeypatch.setattr(system, "run", lambda *_, **__: "")
    host_agent.fill(tmp_path / host_agent.BALLAST)

    assert room_bytes - sum(taken) < 4096
    host_agent.clear_fault({"data_dir": str(tmp_path)})
    assert list(tmp_path.iterdir()) == []
