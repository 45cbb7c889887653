"""The checks of `.ci/run`, and in `soak` those of `.ci/soak`.

`steps` lists them, `scheduler` runs them in their order, `execution` runs one, and `summary` gives the verdict.
"""
