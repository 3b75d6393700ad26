"""Plays an operator who follows `rucketctl status`, and lets a test change clocks and links."""

import json
import mmap
import re
import struct
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from rucket_platform.provider.erasure import CONSENT
from tests.deploy.project import COMMAND_TIMEOUT_S, STACK, Project
from tests.support.polling import wait_until

DIAGNOSIS_S = 30
RECOVERY_S = 240

_BIN = Path(sys.executable).parent
_PROBLEM = re.compile(r"^(?:CRITICAL|WARNING) in (\S+): (.*)\n((?:  .*\n)+)", re.MULTILINE)
_PREVIEWS = ("rucketctl away ", " admin device replace ")
"""These commands are for a repair that the drill has not chosen. They may refuse."""

# A node runs in its own directory. Its processes are forked, so they share the mapped offset.
_SERVER = """\
#!{python}
import json, mmap, os, pathlib, runpy, struct, sys, time
folder, node = pathlib.Path({folder!r}), pathlib.Path.cwd().name
if sys.argv[1] == "serve":
    if (variables := folder / f"{{node}}.json").exists():
        os.environ.update(json.loads(variables.read_text()))
    with (folder / "clocks" / node).open("a+b") as file:
        file.truncate(8)
        offset, real = mmap.mmap(file.fileno(), 8), time.time_ns
    time.time_ns = lambda: real() + struct.unpack_from("q", offset)[0]
runpy.run_module("rucket", run_name="__main__")
"""


class Diagnosis(NamedTuple):
    region: str
    summary: str
    text: str

    @property
    def commands(self):
        return re.findall(r"`(rucket[^`]*)`", self.text)


class Drills:
    """A stack whose faults are diagnosed and repaired one after another."""

    def __init__(self, directory):
        self.project = Project(directory)
        self._folder = directory / "faults"
        (self._folder / "clocks").mkdir(parents=True)
        server = self._folder / "rucket"
        server.write_text(_SERVER.format(python=sys.executable, folder=str(self._folder)))
        server.chmod(0o755)
        self._environment = self.project.environment({"RUCKET_SERVER": str(server)})
        self._environment["PATH"] = f"{_BIN}:{self._environment['PATH']}"
        del self._environment[CONSENT]

    def type(self, line, expect=0):
        done = subprocess.run(
            ["bash", "-c", line],
            cwd=self.project.directory,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        assert expect in (None, done.returncode), f"$ {line}\n{done.stdout}"
        return done

    def rucket(self, region, line):
        return self.type(f"rucketctl run --stack {STACK} --region {region} {line}").stdout

    def deploy(self, topology):
        self.project.declare({"start_timeout_s": 240, **topology})
        self.type(f"rucketctl up --stack {STACK}")
        self.await_healthy()

    def status(self):
        return self.type(f"rucketctl status --stack {STACK}", expect=None)

    def diagnose(self, summary):
        """Returns the first problem, which a `status` started within 30 s must name as given."""
        started_s = time.perf_counter()
        while True:
            is_last = (elapsed_s := time.perf_counter() - started_s) >= DIAGNOSIS_S
            done = self.status()
            if (first := _PROBLEM.search(done.stdout)) and re.fullmatch(summary, first[2]):
                print(
                    f"diagnosed by the `status` that started after {elapsed_s:.0f} s:\n{first[0]}"
                )
                assert done.returncode == 1
                assert not re.search("--yes|--force", done.stdout)
                return Diagnosis(*first.groups())
            assert not is_last, done.stdout
            time.sleep(max(0, min(3, started_s + DIAGNOSIS_S - time.perf_counter())))

    def follow(self, diagnosis):
        """Runs every printed command in order, and waits until the stack is healthy."""
        for line in diagnosis.commands:
            assert line.startswith("rucketctl "), line
            done = self.type(line, expect=None)
            may_refuse = any(part in line for part in _PREVIEWS)
            assert done.returncode in (0, int(may_refuse)), f"$ {line}\n{done.stdout}"
        self.await_healthy()

    def await_healthy(self):
        outputs = []

        def is_healthy():
            outputs.append(done := self.status())
            states = set(re.findall(r"^health of \S+: (\w+)$", done.stdout, re.MULTILINE))
            return done.returncode == 0 and states == {"healthy"}

        wait_until(is_healthy, lambda: f"a healthy stack:\n{outputs[-1].stdout}", RECOVERY_S, 5)

    def set_variables(self, node, **variables):
        """Overrides settings from the node's next start on."""
        (self._folder / f"{node}.json").write_text(json.dumps(variables))

    @contextmanager
    def wrong_clock(self, node, offset_s):
        with (
            (self._folder / "clocks" / node).open("r+b") as file,
            mmap.mmap(file.fileno(), 8) as offset,
        ):
            struct.pack_into("q", offset, 0, offset_s * 10**9)
            try:
                yield
            finally:
                struct.pack_into("q", offset, 0, 0)
