"""What the Python tests and benchmarks share. `chaos-tests/support/python` puts it on the path.

It needs only the standard library of Python 3.9, the newest on which Marathon's client runs.
"""

from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[3]
