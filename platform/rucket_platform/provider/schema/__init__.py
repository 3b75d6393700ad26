"""The schema that describes the provider and its component to the Pulumi engine."""
