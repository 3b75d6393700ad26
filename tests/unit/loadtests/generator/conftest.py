import gevent
import pytest

from loadtests.generator.users import WorkerContext
from loadtests.plan import Plan
from loadtests.workload_file import load_workload
from rucket_platform.targets.target import Account


@pytest.fixture
def context_for(store):
    """Return a function that creates a worker's state from workload flags."""

    def create(timeout_s=60, profile="small", **flags):
        workload = load_workload(profile, flags)
        plan = Plan(workload, (store.url,), "us-east-1", "bucket", "run/", timeout_s=timeout_s)
        return WorkerContext(plan, Account("main", "key", "secret", session_token="token"))

    yield create
    gevent.get_hub().threadpool.kill()
