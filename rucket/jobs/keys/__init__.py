"""The jobs that declare and rotate master keys."""
