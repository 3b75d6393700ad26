"""The resource types for the nodes, secrets and certificates of regions."""
