import os
import subprocess

from tests.contract.promises import cells


@cells("upgrade")
def test_the_data_and_the_backups_of_the_last_release_open(deployment, tmp_path):
    deployment.use_previous_release()
    server, target = deployment.populate().entry, tmp_path / "backups"
    command = [*server.command, "backup", target, "--keep", "2", "-c", server.config_path]
    subprocess.run(command, env=os.environ | server.environment, cwd=tmp_path, check=True)
    backed_up = dict(deployment.sizes)

    deployment.use_current_code()
    deployment.restart()

    deployment.verify()
    deployment.write(3)
    deployment.await_healthy()
    deployment.destroy()
    new = deployment.restore_successor(target)
    new.sizes, new.user = backed_up, deployment.user
    new.verify()
