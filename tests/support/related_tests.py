"""Lists the quick tests of a source file or folder, for `make test-for`.

python -m tests.support.related_tests rucket/state/grants
"""

import sys
from pathlib import Path

import grimp

from tests.support.paths import REPOSITORY

UNIT_TESTS = {
    "rucket": "tests/unit",
    "platform/rucket_platform": "tests/unit/platform",
    "chaos": "tests/unit/chaos",
    "conformance": "tests/unit/conformance",
    "loadtests": "tests/unit/loadtests",
}
"""The test folder that mirrors each source folder."""

_PACKAGES = ("rucket", "rucket_platform", "chaos", "conformance", "loadtests", "tests")
_SEARCHED = ("tests.unit.", "tests.console.")


def mirror_of(folder):
    """Returns the test folder of a source folder, or None if the folder is not source."""
    if folder.is_relative_to("rucket/console"):
        return Path("tests/console")  # These tests drive whole pages, so they have no sub-folders.
    for source, tests in UNIT_TESTS.items():
        if folder.is_relative_to(source):
            return tests / folder.relative_to(source)
    return None


def related_tests(source, graph):
    """Returns the test files in the mirroring folder, and those that import the source.

    If there are none, the result is the tests of the nearest modules that use the source.
    """
    modules = {_module(file) for file in _python_files(source)} & graph.modules
    found = set(_mirrored_tests(source))
    seen = set(modules)
    while modules:
        importers = {
            each for one in modules for each in graph.find_modules_that_directly_import(one)
        }
        found |= {_file(each) for each in importers if _is_test(each)}
        if found:
            break
        modules = {each for each in importers - seen if _may_lead_to_tests(each)}
        seen |= modules
    return sorted(found)


def _mirrored_tests(source):
    is_folder = (REPOSITORY / source).is_dir()
    tests = REPOSITORY / mirror_of(source if is_folder else source.parent)
    return (
        file.relative_to(REPOSITORY)
        for file in tests.glob("**/test_*.py" if is_folder else "test_*.py")
    )


def _python_files(source):
    path = REPOSITORY / source
    return [
        each.relative_to(REPOSITORY) for each in (path.rglob("*.py") if path.is_dir() else [path])
    ]


def _module(file):
    return ".".join(file.with_suffix("").parts).removeprefix("platform.").removesuffix(".__init__")


def _file(module):
    return Path(*module.split(".")).with_suffix(".py")


def _is_test(module):
    return module.startswith(_SEARCHED) and module.rpartition(".")[2].startswith("test_")


def _may_lead_to_tests(module):
    return module.startswith(_SEARCHED) or not module.startswith("tests.")


def _source(argument):
    path = (REPOSITORY / argument).resolve()
    if not path.exists():
        sys.exit(f"{argument} does not exist. Give its path from the root of the repository.")
    source = path.relative_to(REPOSITORY) if path.is_relative_to(REPOSITORY) else path
    if mirror_of(source) is None:
        sys.exit(f"{argument} is not source code. Name a path in {', '.join(UNIT_TESTS)}.")
    return source


def main(arguments):
    if not arguments:
        sys.exit("Name a source file or folder, as in `make test-for SOURCE=rucket/state/grants`.")
    sources = [_source(argument) for argument in arguments]
    graph, files = grimp.build_graph(*_PACKAGES, cache_dir=None), set()
    for source in sources:
        found = related_tests(source, graph)
        if not found:
            sys.exit(f"{source} has no unit tests. CONTRIBUTING.md lists the other test suites.")
        files.update(found)
    print(*sorted(files), sep="\n")


if __name__ == "__main__":
    main(sys.argv[1:])
