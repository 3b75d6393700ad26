"""Defines the sections of the performance page."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Section:
    """A benchmark that writes one block of the page.

    Attributes:
        command: The module in `loadtests.bench`, and its arguments.
        programs: The names of the flags that pass other executables to the benchmark.
        quick_arguments: Further arguments that shorten the run, to test the setup.
        has_timed_turns: Whether the benchmark accepts `--seconds`.
        turn_s: The default for `--seconds`, if it differs from the benchmark's.
    """

    name: str
    command: str
    programs: tuple[str, ...]
    quick_arguments: str = ""
    has_timed_turns: bool = True
    turn_s: float | None = None

    def arguments(
        self,
        programs: Mapping[str, Path],
        rounds: int | None,
        seconds: float | None,
        *,
        is_quick: bool,
    ) -> list[str]:
        """Return the arguments for the Python interpreter."""
        words = f"-m loadtests.bench.{self.command}".split()
        if is_quick:
            words += self.quick_arguments.split()
            rounds, seconds = rounds or 1, seconds or 0.2
        seconds = seconds or self.turn_s
        words += [f"--rounds={rounds}"] if rounds else []
        words += [f"--seconds={seconds}"] if seconds and self.has_timed_turns else []
        available = (name for name in (*self.programs, "baseline") if name in programs)
        return [*words, *(f"--{name}={programs[name]}" for name in available)]


SECTIONS = (
    Section("warp", "warp", ("warp", "minio", "garage", "weed"), "--rows get-1KiB delete"),
    Section("single", "kit single", ("minio", "garage", "weed"), "--rows mixed-64KiB"),
    Section("random-reads", "random_reads", ("garage",), "--objects 200"),
    Section("throughput", "kit cluster", ("minio", "garage"), "--rows put-1KiB"),
    # A short turn completes so few large uploads that one more changes the rate by half.
    Section("disks", "kit disks", ("minio",), "--layouts 1x4 --settle 1", turn_s=5.0),
    Section("sdk", "sdk", ("minio",), "--disks 1 --mib 16", has_timed_turns=False),
)
