"""The checks of `.ci/run`.

`steps` lists them, `scheduler` decides which run together, `execution` runs one, `retry` says when one is repeated,
`nextest` reads the results of single tests, and `summary` gives the verdict.
"""
