"""The production implementations of the ports for tasks, threads, clocks and randomness."""
