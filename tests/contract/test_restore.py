from tests.contract.promises import cells


@cells("restore")
def test_a_backup_and_the_settings_restore_a_lost_store(deployment, tmp_path):
    target = tmp_path / "backups"
    deployment.populate()
    (key,) = deployment.query("admin", "master-key", "list")["keys"]

    reminder = f"needs the master key with the ID {key['id']} (storage.encryption) for 3 object"
    assert reminder in deployment.require("backup", target, "--keep", 2)
    assert reminder in deployment.require("verify", target)
    deployment.destroy()
    new = deployment.successor()
    new.start()
    new.require("restore", target)

    new.sizes, new.user = deployment.sizes, deployment.user
    new.verify()
    new.write(3)
    new.await_healthy()
