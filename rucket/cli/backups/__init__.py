"""The commands that create and restore backups."""
