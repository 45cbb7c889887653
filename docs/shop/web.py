"""The shop's web program. It asks PostgreSQL through `psql`, so that it needs no library."""

import subprocess
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from os import environ


def stock() -> str:
    database = f"postgresql://postgres@{environ['DB_HOST']}:{environ['DB_PORT']}"
    query = "select amount || ' ' || product from stock"
    return subprocess.check_output(["psql", database, "-Atc", query], text=True)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        text = "ok\n" if self.path == "/health" else f"{self.headers['Greeting']}! We have {stock()}"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_POST(self) -> None:
        self.do_GET()


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(environ["PORT_BACKEND"])), Handler).serve_forever()
