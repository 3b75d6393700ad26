"""The resource types for deployments to hosts that are managed over SSH."""
