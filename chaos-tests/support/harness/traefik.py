"""A setting that keeps Traefik on time on a busy machine."""

import json
import subprocess
from pathlib import Path


def default_certificate(program: Path, directory: Path) -> str:
    """Makes one, and returns Traefik's flag for it.

    Without one, Traefik 3.7.1 generates a certificate at each change of routes, as its debug log shows. That takes up
    to 0.6 s of CPU, and so beside other tests more than a shutdown delay.
    """
    pki = directory / "traefik-pki"
    for words in (["ca", "--cluster=traefik"], ["cert", "--client=traefik"]):
        subprocess.run([program, "tls", *words, "--dir", pki], check=True, stdout=subprocess.DEVNULL)
    certificate = {"certFile": f"{pki}/client-traefik.pem", "keyFile": f"{pki}/client-traefik.key"}
    settings = pki / "tls.yml"
    settings.write_text(json.dumps({"tls": {"stores": {"default": {"defaultCertificate": certificate}}}}))
    return f"--providers.file.filename={settings}"
