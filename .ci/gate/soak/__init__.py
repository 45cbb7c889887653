"""The search of `.ci/soak`.

`parts` lists its checks, `record` keeps their passes, `search` spends the time on them, and `report` tells what ran.
"""
