"""The plans, progress and holds of background jobs."""
