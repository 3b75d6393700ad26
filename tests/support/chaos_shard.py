"""Prints the names in one shard, such as `2/4`, of the scenarios that `chaos run all` runs."""

import sys

from chaos.scenarios import SCENARIOS
from tests.support.shards import parse_shard

if __name__ == "__main__":
    names = [scenario.name for scenario in SCENARIOS if not scenario.targets_stack]
    print(*names[parse_shard(sys.argv[1])])
