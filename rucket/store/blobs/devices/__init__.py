"""The identity, state and free space of a node's devices."""
