"""The runner of the examples in the manual."""
