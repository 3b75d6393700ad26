"""Small disks that keep their content while they are pulled.

A disk is a tmpfs where this process may mount one, and a plain directory otherwise.
"""

import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path


@cache
def can_mount():
    with tempfile.TemporaryDirectory() as path:
        command = ["mount", "-t", "tmpfs", "tmpfs", path]
        if subprocess.run(command, capture_output=True, check=False).returncode:
            return False
        subprocess.run(["umount", path], check=True)
        return True


class Disk:
    """A disk that is mounted at `path` until `stack` is closed."""

    def __init__(self, path, stack, size_mib=512):
        path.parent.mkdir(parents=True, exist_ok=True)
        self.path, self._stack, self._size_mib = path, stack, size_mib
        self._content = Path(tempfile.mkdtemp(dir=path.parent, prefix="pulled-"))
        self.is_plugged = False
        if can_mount():
            _run("mount", "-t", "tmpfs", "-o", f"size={size_mib}m", "tmpfs", self._content)
            stack.callback(_run, "umount", "--lazy", self._content)
        stack.callback(self.pull)
        self.plug()

    def plug(self, path=None):
        self.path, self.is_plugged = path or self.path, True
        self.path.mkdir(exist_ok=True)
        if can_mount():
            _run("mount", "--bind", self._content, self.path)
        else:
            self._content.rename(self.path)

    def pull(self):
        """Leaves an empty directory, even if the disk is in use."""
        if self.is_plugged and can_mount():
            _run("umount", "--lazy", self.path)
        elif self.is_plugged:
            self.path.rename(self._content)
            self.path.mkdir(exist_ok=True)
        self.is_plugged = False

    def replaced(self):
        """Returns an empty disk that has taken this disk's place."""
        self.pull()
        new = Disk(self.path, self._stack, self._size_mib)
        if not can_mount():
            (new.path / "replace").touch()
        return new

    @property
    def used_share(self):
        usage = shutil.disk_usage(self.path)
        return usage.used / usage.total


def _run(*command):
    subprocess.run([str(word) for word in command], check=True)
