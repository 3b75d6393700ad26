"""Where backups go, and what an unfinished one leaves on its node."""

from __future__ import annotations

import fcntl
from pathlib import Path

import pytest

from rucket.backup.cluster_backup import open_target
from rucket.backup.scratch import clear_scratch
from rucket.config.settings import Settings
from rucket.config.sources import load_settings
from rucket.model.errors import ConfigurationError
from rucket.store.checkpoints.files import checkpoint_path


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"target": "backups"}, "an absolute path or s3://BUCKET/PREFIX"),
        ({"target": "s3://UPPER/x"}, "expected s3://BUCKET/PREFIX"),
        ({"target": "s3://bucket/a//b"}, "expected s3://BUCKET/PREFIX"),
        ({"target": "s3://bucket"}, "url is missing"),
        ({"target": "s3://bucket", "url": "https://s3.example.com"}, "access_key is missing"),
        ({"url": "http://169.254.169.254"}, "metadata service"),
        ({"keep": 0}, "backup.keep"),
        ({"ca_pem": "/etc/ca.pem"}, "For the path of a file, use ca_file"),
    ],
)
def test_a_wrong_target_is_refused_at_the_start(values: dict[str, object], message: str) -> None:
    """With what is wrong."""
    with pytest.raises(ConfigurationError, match=message):
        load_settings(None, {"backup": values})


def test_backups_stay_out_of_data_directories_and_those_of_single_servers(tmp_path: Path) -> None:
    """One would be removed with the other."""
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / "manifest.json").touch()
    chosen = Settings().backup
    with pytest.raises(ConfigurationError, match="inside the data directory"):
        open_target(chosen, str(tmp_path / "data" / "backups"), None, tmp_path / "data")  # type: ignore[arg-type]
    with pytest.raises(ConfigurationError, match="single-node backup"):
        open_target(chosen, str(tmp_path / "old"), None)  # type: ignore[arg-type]


def test_what_a_killed_backup_has_left_goes_with_the_next_start(tmp_path: Path) -> None:
    """But not under one that runs."""
    settings = Settings.model_validate({"storage": {"data_dir": str(tmp_path)}})
    clear_scratch(settings)
    assert list(tmp_path.iterdir()) == []
    scratch = tmp_path / "run" / "backup"
    scratch.mkdir(parents=True)
    rows = Path(checkpoint_path(str(scratch), 1))
    rows.touch()
    with (scratch / "LOCK").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        clear_scratch(settings)
        assert rows.exists()
    clear_scratch(settings)
    assert not rows.exists()
