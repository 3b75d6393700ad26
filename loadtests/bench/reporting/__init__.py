"""Turns samples into results, and renders the results."""
