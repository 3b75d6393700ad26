"""The messages between nodes and between regions."""
