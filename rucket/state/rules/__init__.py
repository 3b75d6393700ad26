"""The effect of each command on the index. `rucket.state.apply` dispatches to these modules."""
