"""An import-linter contract type. The built-in wildcards cannot match the prefix `test_`."""

from importlinter import Contract, ContractCheck, output


class NoTestModuleImports(Contract):
    """Forbids imports of `test_*.py` modules, so that each can be moved or deleted on its own."""

    def check(self, graph, verbose):  # noqa: ARG002 - import-linter passes it by name
        imports = sorted(
            (importer, module)
            for module in graph.modules
            if module.startswith("tests.") and module.rpartition(".")[2].startswith("test_")
            for importer in graph.find_modules_that_directly_import(module)
        )
        return ContractCheck(kept=not imports, metadata={"imports": imports})

    def render_broken_contract(self, check):
        for importer, module in check.metadata["imports"]:
            output.print_error(f"{importer} imports the test module {module}.")
        output.print_error("Move the shared code into tests/support or a module beside the tests.")
