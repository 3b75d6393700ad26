"""Records when features are active, and reports the pairs that overlapped in time."""

from __future__ import annotations

from collections import defaultdict
from contextlib import contextmanager
from itertools import combinations, product

from tests.simulation.product.features.plan import EXCLUSIONS, Feature

_EXCLUDED_PAIRS = {tuple(sorted(pair)) for groups in EXCLUSIONS for pair in product(*groups)}
ALL_PAIRS = tuple(it for it in combinations(sorted(Feature), 2) if it not in _EXCLUDED_PAIRS)


class Activity:
    """The features that did work in each simulated second. Being switched on does not count."""

    def __init__(self, now_s):
        self._now_s = now_s
        self._by_second = defaultdict(set)

    def note(self, feature):
        """Records that a feature has just done some work."""
        self._by_second[int(self._now_s())].add(feature)

    @contextmanager
    def during(self, feature):
        """Records a procedure or a fault for as long as it lasts."""
        first = int(self._now_s())
        try:
            yield
        finally:
            for second in range(first, int(self._now_s()) + 1):
                self._by_second[second].add(feature)

    def pairs(self):
        """Returns the pairs of features that were active in the same second."""
        return {pair for each in self._by_second.values() for pair in combinations(sorted(each), 2)}


def format_report(seed_counts):
    """Formats the number of seeds in which each pair overlapped, and lists the missing pairs."""
    features = sorted(Feature)
    lines = ["Seeds in which two features overlapped:"]
    for row, feature in enumerate(features):
        cells = "".join(f"{seed_counts[other, feature] or '-':>4}" for other in features[:row])
        lines.append(f"{row + 1:>2} {feature:<18}{cells}".rstrip())
    lines.append(" " * 21 + "".join(f"{column:>4}" for column in range(1, len(features))))
    missing = [" + ".join(pair) for pair in ALL_PAIRS if not seed_counts[pair]]
    lines.append(f"{len(ALL_PAIRS) - len(missing)} of {len(ALL_PAIRS)} pairs overlapped.")
    if missing:
        lines.append(f"Never overlapped: {', '.join(missing)}")
    return "\n".join(lines)
