"""The HTTP services that other nodes and other regions call."""
