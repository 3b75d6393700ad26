"""What a worker takes note of. Locust patches the standard library, so each test runs in a process
of its own.
"""

import subprocess
import sys

import pytest

SETTING = """
import gevent
import gevent.monkey
gevent.monkey.patch_all()
from locust import task
from locust.env import Environment
from loadtests.users import S3User
from loadtests.worker_context import WorkerContext
from loadtests.worker import register_listeners
from rucket_platform.clients.connection import Connection

work = WorkerContext(Connection("http://127.0.0.1:1", "key", "secret", "us-east-1"), "bucket", 0.0)
S3User.work = work


class Broken(S3User):
    @task
    def fail(self):
        {task}


environment = Environment(user_classes=[Broken])
register_listeners(environment, work)
environment.create_local_runner()
environment.runner.start(1, 1)
with gevent.Timeout(60):
    while not work.recording.by_second:
        gevent.sleep(0.01)
environment.runner.quit()
print({{name: dict(found.errors) for name, found in work.recording.totals().items()}})
"""


@pytest.mark.parametrize(
    ("task", "expected"),
    [
        ("self.timed('GetObject', lambda: {}['etag'])", "{'GetObject': {'KeyError': "),
        ("{}['etag']", "{'(outside requests)': {'KeyError': "),
    ],
)
def test_whatever_a_user_fails_of_is_counted(task: str, expected: str) -> None:
    """Also what no server could have answered: Locust itself only logs that."""
    ended = subprocess.run(
        [sys.executable, "-c", SETTING.format(task=task)],
        capture_output=True,
        text=True,
        timeout=120,
        check=True,
    )

    assert expected in ended.stdout
