"""Background jobs of the maintenance process, and the runner that schedules them."""
