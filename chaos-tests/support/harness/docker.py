"""A Docker engine of its own for a test, by `.ci/docker`, and what agents need to use it."""

import os
import shutil
import subprocess
import tempfile

from harness import CHECKOUT

SCRIPT = CHECKOUT / '.ci/docker'
# The image that it has.
IMAGE = 'busybox'
# The script's status where no engine can run.
CANNOT = 3


def fetch():
    """Gets the packages, for a test that is about to leave the network. Whether an engine can run shows at its start."""
    if subprocess.call([SCRIPT, '--fetch']) not in (0, CANNOT):
        raise RuntimeError('the packages of Docker cannot be fetched')


class Engine(object):
    """Ends with the `with` block. Where none can run, `flags` is None; the script has said why."""

    def __enter__(self):
        self._parent = tempfile.mkdtemp()
        self.dir = os.path.join(self._parent, 'docker')
        self.socket = os.path.join(self.dir, 'docker.sock')
        with open(os.devnull, 'w') as null:
            status = subprocess.call([SCRIPT, self.dir], stdout=null)
        if status not in (0, CANNOT):
            raise RuntimeError('the Docker engine does not start')
        self.flags = None if status else ['--agent-flag=' + flag for flag in (
            '--containerizers=docker,mesos', '--docker=%s/docker' % self.dir,
            '--docker-socket=%s' % self.socket)]
        return self

    def __exit__(self, *_):
        if self.flags:
            subprocess.check_call([SCRIPT, '--end', self.dir])
        shutil.rmtree(self._parent)
