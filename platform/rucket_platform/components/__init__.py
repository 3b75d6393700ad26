"""The Pulumi components that turn a topology into provider resources."""
