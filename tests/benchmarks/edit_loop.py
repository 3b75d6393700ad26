"""Measures the commands of the edit loop beside an empty Pulumi program: `make bench-stack`.

The stack is the template `local`. Each figure is the lowest CPU time of several runs, including
child processes but not the nodes. The commands take turns, so that a busy machine slows all alike.
With `--contents`, a second stack shows how much buckets and users add to an unchanged `up`.
"""

import argparse
import os
import resource
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import yaml

from tests.support.server import free_ports

TARGETS = {"up": 2.8, "preview": 2.8, "status": 0.75, "credentials": 0.75}
"""The highest multiple of an empty program's `pulumi up` that each command should cost."""

CONTENTS_TARGET = 1.5
"""The highest multiple of `up` that the same command should cost with 50 buckets and 50 users."""

_EMPTY, _FILLED = "pulumi up (empty)", "up with contents"
_SCRIPTS = Path(sys.executable).parent
_TIMEOUT_S = 600


def _run(command, directory, environment):
    return subprocess.run(
        command,
        cwd=directory,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=_TIMEOUT_S,
        check=False,
    )


def _cpu_s(command, directory, environment):
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = _run(command, directory, environment)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))} failed:\n{done.stdout}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _empty_program(directory, environment):
    pulumi = Path(_run(["rucketctl", "tools"], None, environment).stdout.splitlines()[-1])
    directory.mkdir()
    (directory / "Pulumi.yaml").write_text(
        "name: empty\nruntime: {name: python, options: {toolchain: pip}}\n"
    )
    (directory / "__main__.py").write_text("import pulumi\n")
    environment = environment | {
        "PATH": f"{environment['PATH']}:{pulumi.parent}",
        "PULUMI_BACKEND_URL": f"file://{directory}",
        "PULUMI_CONFIG_PASSPHRASE": "benchmark",
        "PULUMI_SKIP_UPDATE_CHECK": "true",
    }
    executable = pulumi.with_name("pulumi")
    _cpu_s([executable, "stack", "init", "empty"], directory, environment)
    return [executable, "up", "--yes", "--skip-preview"], directory, environment


def _create_project(directory, environment, contents):
    _cpu_s(["rucketctl", "init", directory, "--template", "local"], None, environment)
    (file,) = directory.glob("Pulumi.*.yaml")
    document = yaml.safe_load(file.read_text())
    topology = document["config"]["rucket:topology"]
    nodes = [node for region in topology["regions"] for node in region["nodes"]]
    ports = free_ports(1 + 4 * len(nodes))
    topology["endpoint"]["port"] = ports.pop()
    for node in nodes:
        node |= {key: ports.pop() for key in ("port", "metrics_port", "console_port", "geo_port")}
    topology["buckets"] = [{"name": f"bucket-{number}"} for number in range(contents)]
    topology["users"] = [{"name": f"user-{number}"} for number in range(contents)]
    file.write_text(yaml.safe_dump(document))


def measure(names, rounds, contents):
    """Return the CPU seconds of the empty program and of each named command."""
    with tempfile.TemporaryDirectory(prefix="rucket-edit-loop-") as folder, ExitStack() as stacks:
        # An installation has bytecode, so a checkout must be able to cache its own.
        ignored = ("PULUMI_", "RUCKET_BACKEND", "RUCKET_INFRA", "RUCKET_STA", "PYTHONDONTWRITE")
        environment = {key: text for key, text in os.environ.items() if not key.startswith(ignored)}
        environment |= {"PATH": f"{_SCRIPTS}:{os.environ['PATH']}", "PULUMI_HOME": f"{folder}/home"}

        def deploy(name, count):
            _create_project(project := Path(folder, name), environment, count)
            stacks.callback(_cpu_s, ["rucketctl", "down"], project, environment)
            _cpu_s(["rucketctl", "up"], project, environment)
            return project

        runs = {_EMPTY: _empty_program(Path(folder, "empty"), environment)}
        plain = deploy("plain", 0)
        runs |= {name: (["rucketctl", name], plain, environment) for name in names}
        if contents:
            runs["up"] = (["rucketctl", "up"], plain, environment)
            runs[_FILLED] = (["rucketctl", "up"], deploy("filled", contents), environment)
        results = [{name: _cpu_s(*run) for name, run in runs.items()} for _ in range(rounds)]
    return {name: min(result[name] for result in results) for name in runs}


def main():
    """Print the table, and return 1 if a command misses its target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=list(TARGETS), default=list(TARGETS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--contents", type=int, default=0, help="buckets, and as many users")
    options = parser.parse_args()
    measured = measure(options.only, options.rounds, options.contents)
    ratios = {name: cpu_s / measured[_EMPTY] for name, cpu_s in measured.items()}
    targets = TARGETS | {_FILLED: CONTENTS_TARGET}
    if options.contents:
        ratios[_FILLED] = measured[_FILLED] / measured["up"]
    lines = [f"{'command':<18}{'CPU s':>7}{'ratio':>7}{'target':>8}"]
    lines += [
        f"{name:<18}{cpu_s:>7.2f}{ratios[name]:>7.2f}{targets.get(name, ''):>8}"
        for name, cpu_s in measured.items()
    ]
    if options.contents:
        lines.append("The last ratio is relative to `up`.")
    sys.stdout.write("\n".join(lines) + "\n")
    return int(any(ratios[name] > targets[name] for name in ratios.keys() & targets.keys()))


if __name__ == "__main__":
    sys.exit(main())
