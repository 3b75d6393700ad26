from tests.contract.modes import MASTER_KEY
from tests.contract.promises import cells
from tests.support.rehearsal import rehearse


@cells("restore")
def test_a_backup_and_the_settings_restore_a_lost_store(deployment, tmp_path):
    target = tmp_path / "backups"
    deployment.populate()
    (key,) = deployment.query("admin", "master-key", "list")["keys"]

    reminder = f"needs the master key with the ID {key['id']} (storage.encryption) for 4 object"
    assert reminder in deployment.require("backup", target, "--keep", 2)
    assert reminder in deployment.require("verify", target)
    deployment.destroy()
    saved = {"backup": {"target": str(target)}, "storage.encryption": {"master_key": MASTER_KEY}}
    report = rehearse(tmp_path, saved, "--strict", s3_region=deployment.entry.region)
    assert report["versions"]["verified_bytes"] == sum(deployment.sizes.values())
    assert report["access_key_count"] == 1
    new = deployment.restore_successor(target)

    new.sizes, new.user = deployment.sizes, deployment.user
    new.verify()
    new.await_compressed()
    new.write(3)
    new.await_healthy()
