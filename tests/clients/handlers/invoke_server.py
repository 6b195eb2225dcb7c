"""Serves a handler of app.py behind Lambda's Invoke API on loopback: invoke_server.py HANDLER PORT.

The function `signed` behaves like Lambda, and botocore checks its signatures. Any other name behaves like AWS's
emulator, which reports an exception with status 200 and no header. While STATE has the file `throttle`, it sends 429.
"""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import app
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials


class Invoke(BaseHTTPRequestHandler):
    def has_valid_signature(self, body):
        parts = dict(part.strip(",").split("=") for part in self.headers.get("authorization", "").split()[1:])
        names = ["host", *(name.lower() for name in self.headers if name.lower().startswith("x-amz-"))]
        headers = {name: self.headers[name] for name in names + parts["SignedHeaders"].split(";")}
        request = AWSRequest("POST", f"http://{self.headers['host']}{self.path}", headers, body)
        request.context["timestamp"] = self.headers["x-amz-date"]
        signer = SigV4Auth(Credentials("dummy", "dummy-secret"), "lambda", "eu-west-1")
        to_sign = signer.string_to_sign(request, signer.canonical_request(request))
        return signer.signature(to_sign, request) == parts["Signature"]

    def invoke(self, body):
        is_lambda = "/signed" in self.path
        if is_lambda and not self.has_valid_signature(body):
            return 403, {}, {"message": "wrong signature"}
        if self.headers.get("x-amz-invocation-type") == "DryRun":
            return 204, {}, None
        if Path(os.environ["STATE"], "throttle").exists():
            return 429, {}, {"message": "Rate exceeded"}
        headers = {"X-Amz-Executed-Version": "$LATEST"} if is_lambda else {}
        try:
            return 200, headers, getattr(app, sys.argv[1])(json.loads(body), None)
        except ValueError as error:
            headers |= {"X-Amz-Function-Error": "Unhandled"} if is_lambda else {}
            return 200, headers, {"errorMessage": str(error), "errorType": "ValueError", "stackTrace": []}

    def do_POST(self):
        status, headers, result = self.invoke(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if status != 204:
            self.wfile.write(json.dumps(result).encode())

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Invoke)
print("LISTENING", flush=True)
server.serve_forever()
