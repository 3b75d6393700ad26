from tests.contract.modes import FAILURES, WAIT_S
from tests.contract.promises import cells
from tests.support.polling import wait_until


def _accepts_writes(deployment):
    try:
        deployment.put(deployment.client(), "probe", 100_000)
    except FAILURES:
        return False
    return True


@cells("status")
def test_the_status_and_the_probes_agree_with_what_clients_experience(deployment):
    status = deployment.populate().await_healthy()
    claimed_count = (status.get("tolerance") or {}).get("disks") or 0
    assert claimed_count == deployment.tolerated_count
    is_machine = deployment.kind == "machine"
    # The disks with metadata matter most. Those of the server that answers are pulled last.
    disks = deployment.disks if is_machine else deployment.disks[: len(deployment.servers)][::-1]

    for disk in disks[:claimed_count]:
        disk.pull()
    if claimed_count:
        status = deployment.await_status(lambda it: (it["tolerance"] or {}).get("disks") == 0)
        assert status["state"] != "healthy"
        deployment.write(3)
        deployment.verify()
        wait_until(lambda: deployment.probe("cluster") == 200, "the probe passes", WAIT_S)
    if is_machine:
        expected = {each.path.name: "ok" if each.is_plugged else "failed" for each in disks}
        deployment.await_status(lambda status: deployment.states(status) == expected)

    for position, disk in enumerate(deployment.disks):
        if not (is_machine and position == claimed_count):  # One node of a machine still answers.
            disk.pull()
    wait_until(lambda: not _accepts_writes(deployment), "writes fail", WAIT_S)
    wait_until(lambda: deployment.probe("cluster") != 200, "the probe fails", WAIT_S)
    assert deployment.status().get("state") != "healthy"
