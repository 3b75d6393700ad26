"""The deterministic state machine: commands, index rows, and `apply`. It performs no I/O."""
