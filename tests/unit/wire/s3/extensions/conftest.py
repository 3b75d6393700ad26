from tests.unit.service.sessions.conftest import store

__all__ = ["store"]
