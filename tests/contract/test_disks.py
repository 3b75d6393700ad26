from tests.contract.promises import cells


@cells("disks")
def test_a_disk_is_lost_returns_and_is_replaced(deployment):
    disks, victim = deployment.populate().disks, deployment.victim

    for is_replaced in (False, True):
        disks[victim].pull()
        deployment.await_trouble()
        deployment.write(3)
        if deployment.is_redundant:
            deployment.verify()
        assert list(disks[victim].path.iterdir()) == []
        if is_replaced:
            disks[victim] = disks[victim].replaced()
            deployment.accept_replacement(disks[victim])
        else:
            disks[victim].plug()
        deployment.await_healthy()
        deployment.verify()

    if deployment.is_redundant:
        disks[victim + 1].pull()
        deployment.await_trouble()
        deployment.verify()
