"""Starts or prepares the system that each kind of scenario needs."""
