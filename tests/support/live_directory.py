"""Removes the directory of a running server."""

import shutil

from tests.support.polling import wait_until


def remove_live_directory(directory):
    """Repeats the removal if the server has written a status file in the meantime."""
    assert directory.exists()

    def is_removed():
        shutil.rmtree(directory, ignore_errors=True)
        return not directory.exists()

    wait_until(is_removed, f"{directory} is removed")
