import time

from tests.contract.promises import cells

_IDLE_AFTER_S = 3.0
_FAILOVER_S_MAX = 45.0


@cells("failover")
def test_clients_are_served_when_the_leader_dies_after_an_idle_period(deployment):
    for server in deployment.servers:
        # An idle process then polls so rarely that only being woken can help.
        server.timers |= {
            "rucket.runtime.activity.IDLE_AFTER_S": _IDLE_AFTER_S,
            "rucket.runtime.activity.CLUSTER_POLL_S": 1e9,
        }
    kill = deployment.populate().kill_leader()
    time.sleep(5 * _IDLE_AFTER_S)  # Any question would end the idle period.

    kill()

    deployment.retry(lambda: deployment.put(deployment.client(), "late", 100_000), _FAILOVER_S_MAX)
    deployment.verify()
    deployment.await_trouble()
