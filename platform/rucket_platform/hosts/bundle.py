"""Packs the agent's modules into one program that runs without being installed."""

from __future__ import annotations

from functools import cache
from importlib import resources

_AGENT = "rucket_platform.hosts.agent"
_SHARED = (
    "rucket.disk.file_status",
    "rucket.model.layout",
    "rucket_platform.clients.front_control",
    "rucket_platform.substrates.data_directories",
    "rucket_platform.substrates.site_files",
)
_LOADER = """
import importlib, importlib.machinery, sys

class Loader:
    def find_spec(self, name, path=None, target=None):
        is_package = any(other.startswith(name + ".") for other in SOURCES)
        if is_package or name in SOURCES:
            return importlib.machinery.ModuleSpec(name, self, is_package=is_package)

    def create_module(self, spec):
        return None

    def exec_module(self, module):
        name = module.__name__
        exec(compile(SOURCES.get(name, ""), name, "exec"), module.__dict__)

sys.meta_path.insert(0, Loader())
importlib.import_module(ENTRY).main()
"""


@cache
def program(entry: str) -> bytes:
    """Bundle the agent and the module `entry` into a program that calls that module's `main`."""
    files = {
        f"{_AGENT}.{file.name.removesuffix('.py')}": file
        for file in resources.files(_AGENT).iterdir()
        if file.name.endswith(".py") and file.name != "__init__.py"
    }
    for module in (entry, *_SHARED):
        package, _, name = module.rpartition(".")
        files[module] = resources.files(package) / f"{name}.py"
    sources = {module: file.read_text(encoding="utf-8") for module, file in files.items()}
    return f"SOURCES = {sources!r}\nENTRY = {entry!r}\n{_LOADER}".encode()
