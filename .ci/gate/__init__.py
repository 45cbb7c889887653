"""The checks of `.ci/run`.

`steps` lists them, `scheduler` decides which run together, `execution` runs one, `retry` says when one is repeated,
and `summary` gives the verdict.
"""
