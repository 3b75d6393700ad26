"""Records the actions of the lifecycle job."""


class RecordedActions(list):
    """An observer that keeps what was done."""

    acted = list.append
