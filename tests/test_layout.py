"""Unit test folders mirror the source, and no module imports a test module."""

from grimp import ImportGraph

from tests.support.import_contract import NoTestModuleImports
from tests.support.paths import REPOSITORY

_TESTS = REPOSITORY / "tests"
_SOURCES_OUTSIDE_THE_SERVER = {
    "chaos": "chaos",
    "conformance": "conformance",
    "loadtests": "loadtests",
    "platform": "platform/rucket_platform",
}


def _source_folder(test_file):
    first, *rest = test_file.relative_to(_TESTS / "unit").parts
    source = _SOURCES_OUTSIDE_THE_SERVER.get(first, f"rucket/{first}")
    return REPOSITORY.joinpath(source, *rest).parent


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
