"""Sends messages to the Pulumi engine and detects which operation the engine is running."""
