"""Translates MinIO's command line and variables to Rucket's settings."""
