"""Builds the container image. Wheels are installed on this machine and copied into the image."""
