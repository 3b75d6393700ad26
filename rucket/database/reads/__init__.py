"""The index readers of the gateway and maintenance processes."""
