"""Rehearses the restore of a stack from its backups and its saved secrets."""
