"""The clients that work and observe during a scenario."""
