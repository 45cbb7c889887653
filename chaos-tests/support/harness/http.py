"""A client of one HTTP server. It uses no proxy, and repeats nothing."""

import json
import select
import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from pathlib import Path
from typing import Any, Optional, TypeVar
from urllib.parse import urlsplit

from harness.wait import PATIENCE_SECONDS

Json = dict[str, Any]
AnyClient = TypeVar("AnyClient", bound="Client")

STREAM_TYPES = ("text/event-stream", "application/x-ndjson")


@dataclass
class Response:
    status: int
    text: str
    headers: HTTPMessage = field(repr=False)

    def expect(self, status: int, words: str = "") -> None:
        assert self.status == status and words in self.text, f"expected {status} with {words!r}: {self}"


class Refusal(AssertionError):
    def __init__(self, request: str, response: Response) -> None:
        super().__init__(f"{request}: {response.status} {response.text}")
        self.status = response.status


@dataclass
class Client:
    address: str
    # For HTTPS.
    context: Optional[ssl.SSLContext] = None
    headers: dict[str, str] = field(default_factory=dict)
    timeout: float = PATIENCE_SECONDS
    redirects_max: int = 0
    # Without one, each request has its own.
    connection: Optional[HTTPConnection] = None

    def connected(self: AnyClient) -> AnyClient:
        """A client whose requests share one connection."""
        if self.context:
            return replace(self, connection=HTTPSConnection(self.address, context=self.context, timeout=self.timeout))
        return replace(self, connection=HTTPConnection(self.address, timeout=self.timeout))

    @contextmanager
    def session(self: AnyClient) -> Iterator[AnyClient]:
        """Like `connected`, for the time of a block."""
        client = self.connected()
        with closing(client.connection):
            yield client

    def send(self, method: str, path: str, body: object = None) -> Response:
        """A string is sent as a form, any other body as JSON. The body of a stream is not read."""
        connection = self.connection
        if not connection:
            with self.session() as session:
                return session.send(method, path, body)
        # Servers close connections that are idle.
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        is_form = isinstance(body, str)
        headers = {"Content-Type": "application/x-www-form-urlencoded" if is_form else "application/json"}
        content = body if is_form or body is None else json.dumps(body)
        try:
            connection.request(method, path, content, headers | self.headers)
            response = connection.getresponse()
        except OSError:
            connection.close()
            raise
        if response.headers.get_content_type() in STREAM_TYPES:
            response.close()
            connection.close()
        text = response.read().decode(errors="replace")
        if response.status == 307 and self.redirects_max:
            address = urlsplit(response.headers["Location"]).netloc
            other = replace(self, address=address, redirects_max=self.redirects_max - 1, connection=None)
            return other.send(method, path, body)
        return Response(response.status, text, response.headers)

    def request(self, method: str, path: str, body: object = None) -> str:
        """The text of the response, which must be a success."""
        response = self.send(method, path, body)
        if response.status >= 300:
            raise Refusal(f"{method} {self.address}{path}", response)
        return response.text

    def call(self, method: str, path: str, body: object = None) -> Json:
        return json.loads(self.request(method, path, body) or "{}")

    def get(self, path: str) -> Json:
        return self.call("GET", path)


def tls_context(ca: Path, identity: Optional[Path] = None) -> ssl.SSLContext:
    """Trusts the file `ca`. `identity` is the path of a certificate and its key, without `.pem` and `.key`."""
    context = ssl.create_default_context(cafile=ca)
    if identity:
        context.load_cert_chain(f"{identity}.pem", f"{identity}.key")
    return context
