"""A web app that opens a connection to PostgreSQL for each POST, retries nothing, and has no handler for SIGTERM."""

import json
import os
import ssl
import sys
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2


def query() -> dict[str, object]:
    address = {"host": os.environ["DB_HOST"], "port": os.environ["DB_PORT"]}
    # With its default modes libpq may connect twice: see "Parameter Key Words" in its manual.
    with closing(psycopg2.connect(**address, user="postgres", sslmode="disable", gssencmode="disable")) as connection:
        cursor = connection.cursor()
        # The sleep keeps requests in flight at all times.
        cursor.execute("select apples, inet_server_port(), pg_sleep(0.1) from stock")
        row = cursor.fetchone()
    return {"apples": row[0], "database_port": row[1], "task": os.environ["MESOS_TASK_ID"]}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.respond(200 if os.environ.get("HEALTH_PATH", self.path) == self.path else 404, "shop_up 1\n")

    def do_POST(self) -> None:
        try:
            self.respond(200, json.dumps(query()))
        except psycopg2.Error as error:
            self.respond(500, str(error))

    def respond(self, status: int, text: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    server = ThreadingHTTPServer(("", int(sys.argv[1])), Handler)
    if "PEM" in os.environ:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(os.environ["PEM"])
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    server.serve_forever()
