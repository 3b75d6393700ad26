"""Unit test folders mirror the source, and no module imports a test module."""

from pathlib import Path

import pytest
from grimp import ImportGraph

from tests.support.import_contract import NoTestModuleImports
from tests.support.paths import REPOSITORY
from tests.support.related_tests import UNIT_TESTS, main, related_tests

_TESTS = REPOSITORY / "tests"


def _source_folder(test_file):
    folder = test_file.relative_to(REPOSITORY).parent
    mirrors = [each for each in UNIT_TESTS.items() if folder.is_relative_to(each[1])]
    source, tests = max(mirrors, key=lambda each: len(each[1]))
    return REPOSITORY / source / folder.relative_to(tests)


def test_every_unit_test_folder_matches_a_source_package():
    files = list(_TESTS.glob("unit/**/*.py"))

    assert files
    assert [file for file in files if not any(_source_folder(file).glob("*.py"))] == []
    assert list(_TESTS.glob("unit_*/**/*.py")) == []


def test_a_unit_test_is_not_left_above_the_module_that_it_is_named_after():
    misplaced = {}
    for file in _TESTS.glob("unit/**/test_*.py"):
        source, name = _source_folder(file), file.name.removeprefix("test_")
        if (source / name).exists():
            continue
        for module in source.glob(f"*/**/{name}"):
            if f".{module.parent.name}.{module.stem} import" in file.read_text():
                misplaced[file] = module

    assert misplaced == {}


def _graph(*imports):
    graph = ImportGraph()
    for importer, imported in imports:
        graph.add_import(importer=importer, imported=imported)
    return graph


def test_the_tests_of_a_folder_are_its_mirror_and_the_unit_tests_that_import_it():
    grants = "rucket.state.grants.pending_grants"
    graph = _graph(("tests.unit.jobs.test_one", grants), ("tests.simulation.test_two", grants))
    mirrored = {file.relative_to(REPOSITORY) for file in _TESTS.glob("unit/state/grants/test_*.py")}

    found = related_tests(Path("rucket/state/grants"), graph)

    assert mirrored
    assert set(found) == mirrored | {Path("tests/unit/jobs/test_one.py")}


def test_a_module_without_tests_gets_those_of_its_nearest_callers():
    graph = _graph(
        ("rucket.near", "rucket.__main__"),
        ("rucket.far", "rucket.near"),
        ("tests.unit.test_near", "rucket.near"),
        ("tests.unit.test_far", "rucket.far"),
    )

    assert related_tests(Path("rucket/__main__.py"), graph) == [Path("tests/unit/test_near.py")]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "Name a source file"),
        (["rucket/nothing.py"], "does not exist"),
        (["docs"], "not source"),
    ],
)
def test_a_wrong_source_path_selects_no_tests(arguments, message):
    with pytest.raises(SystemExit, match=message):
        main(arguments)


def test_every_test_folder_is_a_package():
    """The import contracts ignore a folder without `__init__.py`."""
    folders = {file.parent for file in _TESTS.rglob("test_*.py")}

    assert [folder for folder in folders if not (folder / "__init__.py").exists()] == []


def test_shared_helpers_are_in_the_support_package():
    helpers = {file.name for file in _TESTS.glob("*.py") if not file.name.startswith("test_")}

    assert helpers == {"__init__.py", "conftest.py"}


def test_the_import_contract_rejects_only_imports_of_test_modules():
    contract, graph = NoTestModuleImports("contract", {}, {}), ImportGraph()
    graph.add_import(importer="tests.unit.test_one", imported="tests.support.server")
    assert contract.check(graph, verbose=False).kept

    graph.add_import(importer="tests.unit.fakes", imported="tests.unit.test_one")
    check = contract.check(graph, verbose=False)

    assert not check.kept
    assert check.metadata["imports"] == [("tests.unit.fakes", "tests.unit.test_one")]
