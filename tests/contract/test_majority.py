from tests.contract.modes import INLINE, LARGE, LARGE_TEXT, WAIT_S
from tests.contract.promises import cells
from tests.support.polling import wait_until
from tests.support.runbooks import DATABASE, EMBEDDED, RECOVER, follow_runbooks


@cells("majority")
def test_a_store_recovers_from_the_loss_of_its_majority(deployment, mode, tmp_path):
    deployment.populate().lose_majority()
    wait_until(lambda: deployment.probe("cluster") != 200, "the probe fails", WAIT_S)
    if deployment.kind != "machine":
        metadata = DATABASE if mode == "database" else EMBEDDED
        commands = follow_runbooks(deployment.entry, metadata, "RucketLeaderMissing")
        assert not any(each.startswith("cluster maintenance") for each in commands)
        assert (RECOVER in commands) == (metadata == EMBEDDED)
        deployment.require("admin", "job", "list")  # Held jobs may become a problem only later.

    deployment.recover()

    if mode.startswith("machine-3"):  # Repair takes half a minute to confirm a loss.
        assert "lost" in deployment.run("admin", "status").stdout.replace(str(tmp_path), "")

    def lost_keys():
        listed = deployment.query("cluster", "lost-objects").get("objects")
        keys = listed is not None and {each["key"] for each in listed}
        return keys == deployment.unreadable() and [keys]

    (lost,) = wait_until(lost_keys, "exactly the unreadable objects are listed", WAIT_S, 2)
    lost_sizes = {deployment.sizes[key] for key in lost}
    if mode.startswith("machine-3"):  # One of three disks holds too few fragments.
        assert lost_sizes == {LARGE, LARGE_TEXT}
    elif mode.startswith(("machine-6", "machine-7")):  # Three disks may hold all three replicas.
        assert lost_sizes.isdisjoint({INLINE, LARGE, LARGE_TEXT})
    else:
        assert not lost
    if deployment.kind == "machine":
        assert ("too few fragments" in deployment.preview) == bool(lost)
    for key in lost:
        deployment.put(deployment.client(), key, deployment.sizes[key])
    deployment.write(3)
    if lost:  # The failed reads stay in the status for some minutes.
        deployment.restart()
    deployment.await_healthy()
    deployment.verify()
