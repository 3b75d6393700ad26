"""Sends the two halves of a move or rename in a safe order."""
