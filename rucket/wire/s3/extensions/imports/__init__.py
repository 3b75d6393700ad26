"""The operations behind `rucket import objects` (`rucket.model.objects.imports`)."""
