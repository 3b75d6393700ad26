"""Several threads may be the first to decode a type."""

import ast
import re
import subprocess
import sys

from tests.support.syntax_trees import modules_mentioning

_SCRIPT = """
import os, sys, threading, msgspec
from concurrent.futures import ThreadPoolExecutor
from rucket.model.encoding.decoders import convert_to_type, json_decoder, msgpack_decoder
from rucket.ports.monitoring import NodeStatus

status = {"gaps": {"placement": 1, "layouts": [[8, 4, 4]]}}
uses = [
    lambda: json_decoder(NodeStatus).decode(msgspec.json.encode(status)),
    lambda: msgpack_decoder(list[NodeStatus]).decode(msgspec.msgpack.encode([status])),
    lambda: convert_to_type(status, NodeStatus),
]
for _ in range(10):
    if not (pid := os.fork()):
        sys.setswitchinterval(1e-5)
        start = threading.Barrier(3)
        list(ThreadPoolExecutor(3).map(lambda use: (start.wait(), use()), uses))
        os._exit(0)
    assert os.waitpid(pid, 0)[1] == 0
"""


def test_concurrent_first_uses_do_not_crash_the_process():
    subprocess.run([sys.executable, "-c", _SCRIPT], check=True)


def _analyzes_a_type(call):
    name = ast.unparse(call.func)
    if re.fullmatch(r"(.*\.)?Decoder|msgspec\.convert", name):
        return bool(call.args or call.keywords)
    return name.endswith("decode") and any(each.arg == "type" for each in call.keywords)


def test_no_other_module_lets_msgspec_analyze_a_type():
    found = {
        name
        for name, module in modules_mentioning(r"\bDecoder\(|msgspec\.convert|\btype=")
        for node in ast.walk(module)
        if isinstance(node, ast.Call) and _analyzes_a_type(node)
    }

    assert found == {"model/encoding/decoders.py"}
