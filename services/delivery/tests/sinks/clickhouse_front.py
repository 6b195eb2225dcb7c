"""ClickHouse's HTTP interface, as far as deliveries use it, before the real engine. Prints its port.

Usage: python clickhouse_front.py DIRECTORY [PORT]. Errors arrive with the status 200, as a server's late errors do.
"""

import gzip
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from chdb.session import Session

directory = Path(sys.argv[1])
session = Session(str(directory / "data"))


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        settings = dict(parse_qsl(urlsplit(self.path).query))
        output = settings.pop("default_format", "TabSeparated")
        settings.pop("wait_end_of_query", None)
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Encoding"] == "gzip":
            statement, _, rest = gzip.decompress(body).partition(b" FORMAT ")
            name, _, rows = rest.partition(b"\n")
            (directory / "rows").write_bytes(rows)
            listed = ", ".join(f"{key} = '{value}'" for key, value in settings.items())
            body = statement + f" FROM INFILE '{directory}/rows' SETTINGS {listed} FORMAT ".encode() + name
        try:
            response = session.query(body.decode(), output).bytes()
        except Exception as error:
            response = str(error).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(response)))
        self.end_headers()
        self.wfile.write(response)

    def log_message(self, *_):
        pass


server = HTTPServer(("127.0.0.1", int(sys.argv[2]) if sys.argv[2:] else 0), Handler)
print(server.server_port, flush=True)
server.serve_forever()
