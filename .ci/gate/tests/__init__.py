"""Tests of the gate: `python3 -m unittest discover -s .ci/gate/tests -t .ci`."""
