"""Follows the steps that `rucket admin problems` recommends, on a real server."""

import json
import re

from rucket.observe.problems.runbooks import DATABASE_RUNBOOKS, RUNBOOKS
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT

EMBEDDED, DATABASE = "embedded", "database"

_ABSENT_PROBLEMS = {
    EMBEDDED: {"RucketDatabaseUnavailable", "RucketDatabaseConnectionsExhausted"},
    DATABASE: {
        "RucketCheckpointsFail",
        "RucketNodeBehind",
        "RucketQuorumOutOfReach",
        "RucketVoterOutOfReach",
    },
}
"""The problems whose metrics never have a bad value in a mode."""

PLACEHOLDERS = {
    "BUCKET": "photos",
    "JOB": "scrub",
    "NODE": "two",
    "REGION": "eu-central-1",
    "TARGET": "hook:webhook",
}

RECOVER = "cluster recover --help"
OWN_TESTS = {"admin device replace PATH", "verify"}
"""These commands need a lost disk or a stopped node."""

_ANSWERS = {"geo join": "has already joined"}
"""The expected refusals of the commands whose work is already done."""

RAFT_TERMS = re.compile(r"raft|voter|learner|cluster recover", re.IGNORECASE)
_KEYS = {
    f"{prefix}_{name}": value
    for prefix in ("RUCKET", "RUCKET_SOURCE")
    for name, value in (("ACCESS_KEY", ROOT.access_key), ("SECRET_KEY", ROOT.secret_key))
}


def runbooks_of(mode):
    runbooks = RUNBOOKS | DATABASE_RUNBOOKS if mode == DATABASE else RUNBOOKS
    return {name: each for name, each in runbooks.items() if name not in _ABSENT_PROBLEMS[mode]}


def commands_in(steps):
    return set(re.findall(r"`rucket ([^`]+)`", " ".join(steps)))


def run(server, command):
    """Runs a command on a server's machine, where it finds the server's settings."""
    words = [PLACEHOLDERS.get(word, word) for word in command.split()]
    return run_rucket(*words, environment=_KEYS, cwd=server.directory)


def require(server, command):
    """Returns a command's output. A cluster may refuse a command while its leader changes."""
    outputs = []

    def succeeds():
        done = run(server, command)
        outputs.append(done.stdout + done.stderr)
        return _ANSWERS[command] in outputs[-1] if command in _ANSWERS else done.returncode == 0

    wait_until(succeeds, lambda: f"`rucket {command}` succeeds. Its output is: {outputs[-1]}")
    return outputs[-1]


def follow_runbooks(server, mode, *names):
    """Waits for some problems, and runs the commands of all causes that the node then lists."""

    def listed():
        problems = json.loads(run(server, "admin problems -f json").stdout)["problems"]
        return {each["name"] for each in problems}.issuperset(names) and problems

    problems = wait_until(listed, f"the problems {names}", retry_on=(json.JSONDecodeError,))
    causes = [each for each in problems if not each["cause"]]
    for problem in causes:
        assert problem["runbook"]["manual"] == runbooks_of(mode)[problem["name"]].manual
    commands = commands_in(step for each in causes for step in each["runbook"]["steps"])
    texts = [json.dumps(problems)]
    texts += (require(server, command) for command in sorted(commands - OWN_TESTS))
    assert mode == EMBEDDED or not RAFT_TERMS.search(" ".join(texts)), texts
    return commands
