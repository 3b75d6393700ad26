"""Tests of the index readers of the database mode."""
