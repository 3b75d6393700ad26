"""The operations behind `rucket import objects` (`rucket.model.imports`)."""
