"""Child processes, mock servers, and waits for conditions."""

import contextlib
import http.server
import itertools
import json
import os
import signal
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

if "AWS_TEST_CLIENTS" not in os.environ:
    raise SystemExit("start these tests with tests/aws/run.sh, which isolates them from the network")

CLIENTS = Path(os.environ["AWS_TEST_CLIENTS"])
PROGRAMS = Path(__file__).parent / "programs"
TIMEOUT_S = 60

# The network namespace is private, and these ports are below those of outgoing connections.
ports = itertools.count(10000, 10)


def wait(what, condition, timeout_s=TIMEOUT_S, ignoring=()):
    """Returns the first true value of `condition`."""
    deadline, pause_s = time.monotonic() + timeout_s, 0.01
    while True:
        try:
            if result := condition():
                return result
        except ignoring as error:
            result = error
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {what}; last result: {result!r}")
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.5, 0.25)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def new_directory(name):
    return Path(tempfile.mkdtemp(prefix=f"{name}-"))


def new_file(content):
    path = new_directory("file") / "content"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return path


def environment(changes):
    """A value of None removes the variable."""
    return {name: str(value) for name, value in {**os.environ, **(changes or {})}.items() if value is not None}


def run(command, env=None, fails=False, timeout_s=300):
    """Runs a command to its end, and checks its exit code."""
    command = [str(it) for it in command]
    result = subprocess.run(command, env=environment(env), input="", capture_output=True, text=True, errors="replace",
                            timeout=timeout_s, cwd=tempfile.gettempdir())
    result.output = result.stdout + result.stderr
    if (result.returncode != 0) != fails:
        raise AssertionError(f"{' '.join(command)} exited with {result.returncode}:\n{result.output[-4000:]}")
    return result


def java(libraries, program, *arguments):
    return ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
            f"-Duser.home={Path.home()}", f"-Djava.io.tmpdir={tempfile.gettempdir()}",
            "--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.lang=ALL-UNNAMED",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", CLIENTS / libraries / "libs/*",
            PROGRAMS / program, *arguments]


def javascript(program, *arguments):
    return ["env", f"NODE_PATH={CLIENTS}/javascript/node_modules", "node", PROGRAMS / program, *arguments]


class Process:
    """A program in the background, whose output goes to files."""

    def __init__(self, name, command, env=None):
        self.name = name
        directory = new_directory(name)
        self.output, self.log = directory / "stdout", directory / "stderr"
        with self.output.open("a") as stdout, self.log.open("a") as stderr:
            self.child = subprocess.Popen([str(it) for it in command], env=environment(env), cwd=directory, bufsize=0,
                                          stdin=subprocess.PIPE, stdout=stdout, stderr=stderr, start_new_session=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def send(self, line):
        self.child.stdin.write(f"{line}\n".encode())

    def lines(self):
        return self.output.read_text().split("\n")[:-1]

    def wait_for(self, what, condition, **options):
        """Fails immediately if the program exits, and adds its log to a failure."""
        def check():
            assert self.child.poll() is None, f"exit code {self.child.returncode} while waiting for {what}"
            return condition()

        try:
            return wait(what, check, **options)
        except AssertionError as error:
            raise AssertionError(f"{self.name}: {error}\n{self.log.read_text()[-3000:]}") from None

    def stop(self, how=signal.SIGKILL):
        if self.child.poll() is None:
            os.killpg(self.child.pid, how)
        self.child.wait(TIMEOUT_S)
        self.child.stdin.close()


@contextlib.contextmanager
def repeating(step, pause_s):
    """Calls `step` on another thread while the block runs, and raises its error afterwards."""
    stopped, errors = threading.Event(), []

    def repeat():
        try:
            while not stopped.wait(pause_s):
                step()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()
        if errors:
            raise errors[0]


class Endpoint(http.server.ThreadingHTTPServer):
    """Records requests. `respond` maps a body to text or JSON; its RuntimeError becomes status 500."""

    def __init__(self, respond):
        super().__init__(("127.0.0.1", 0), EndpointRequest)
        self.respond, self.bodies, self.headers = respond, [], []
        self.paths = []
        self.url = f"http://127.0.0.1:{self.server_port}/"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class EndpointRequest(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.send(200, "")

    def do_GET(self):
        self.handle_body(self.path)

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.handle_body(json.loads(body) if body.startswith("{") else body or self.path)

    def handle_body(self, body):
        self.server.paths.append(self.path)
        self.server.headers.append(self.headers)
        self.server.bodies.append(body)
        try:
            self.send(200, self.server.respond(body))
        except RuntimeError as error:
            self.send(500, {"errorMessage": str(error)})

    def send(self, status, value):
        body = (value if isinstance(value, str) else json.dumps(value)).encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/xml" if isinstance(value, str) else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
