import os
import subprocess

import pytest

from tests.contract.modes import EARLIER_RELEASE, LAST_RELEASE
from tests.contract.promises import cells


@cells("upgrade")
@pytest.mark.parametrize("commit", [LAST_RELEASE, EARLIER_RELEASE])
def test_the_data_and_the_backups_of_the_last_release_open(deployment, mode, commit, tmp_path):
    deployment.use_release(commit)
    server, target = deployment.populate().entry, tmp_path / "backups"
    command = [*server.command, "backup", target, "--keep", "2", "-c", server.config_path]
    subprocess.run(command, env=os.environ | server.environment, cwd=tmp_path, check=True)
    backed_up = dict(deployment.sizes)

    deployment.use_release(None)
    deployment.restart()

    deployment.verify()
    deployment.write(3)
    deployment.await_healthy()
    deployment.destroy()
    new = deployment.successor()
    new.start()
    # Release 0.5.0 kept the sealing key of a converted machine to itself.
    lacks_key = mode.endswith("converted") and commit == EARLIER_RELEASE
    new.require("restore", target, *["--skip-sealed-keys"] * lacks_key)
    new.sizes, new.user = backed_up, None if lacks_key else deployment.user
    new.verify()
