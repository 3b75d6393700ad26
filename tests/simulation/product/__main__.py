"""Runs seeds of the whole product: ``python -m tests.simulation.product 0..300``."""

from __future__ import annotations

import sys
from collections import Counter

from tests.simulation.command_line import run_seeds
from tests.simulation.product.overlaps import format_report
from tests.simulation.product.run import ProductFailedError, run_seed


def main():
    """Runs the seeds, and then reports what the successful seeds have covered."""
    pairs, claims = Counter(), Counter()

    def run(seed, listener):
        result = run_seed(seed, listener=listener)
        pairs.update(result.pairs)
        claims.update(result.claim_counts)
        return f"seed {seed}: {result.digest[:12]}, {result.end_s:.0f} s, {len(result.pairs)} pairs"

    status = run_seeds("tests.simulation.product", run, ProductFailedError)
    print(format_report(pairs))
    print("Claims checked:", ", ".join(f"{name} {count}" for name, count in sorted(claims.items())))
    return status


if __name__ == "__main__":
    sys.exit(main())
