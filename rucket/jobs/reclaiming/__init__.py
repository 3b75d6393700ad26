"""The jobs that free disk space."""
