"""Runs a Pulumi program on mocks, and prints its resources and exports as JSON.

The arguments are the program's path and, optionally, the `rucket:topology` of its stack file.
"""

import json
import os
import runpy
import sys
from tempfile import TemporaryDirectory

import pulumi

from tests.support.pulumi_mocks import set_mocks
from tests.unit.platform.engineless_deployment import Engine


def main() -> None:
    program, *topology = sys.argv[1:]
    engine, exports = Engine(), []
    set_mocks(engine)
    pulumi.runtime.set_all_config({"rucket:topology": topology[0]} if topology else {})
    pulumi.export = lambda name, value: exports.append(name)  # noqa: ARG005
    with TemporaryDirectory() as directory:
        os.environ["RUCKET_STATE_DIR"] = directory
        pulumi.runtime.test(lambda: runpy.run_path(program, run_name="__main__") and None)()
        text = json.dumps({"given": engine.given, "exports": exports}, default=str)
    print(text.replace(directory, "STATE"))


if __name__ == "__main__":
    main()
