"""Runs nodes of Kafka or Weir with equal settings, and measures their CPU time and memory."""

import json
import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

DIRECTORY = Path(os.environ["BENCH_DIRECTORY"])
WEIR = os.environ["WEIR_BINARY"]
CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
CLIENT_PORT, TLS_PORT, NODE_PORT, CONTROLLER_PORT = 9100, 9200, 9300, 9400


def run(*command):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=900)
    if done.returncode:
        raise RuntimeError(f"{command} failed: {done.stderr[-2000:]}")
    return done.stdout


class Cluster:
    """`system` is kafka, weir, or the path of another build of Weir. Brokers reach each other at `peer_host`."""

    def __init__(self, system, size=1, peer_host="127.0.0.1", has_tls=False, first_id=1):
        self.system, self.peer_host, self.has_tls = system, peer_host, has_tls
        self.ids = range(first_id, first_id + size)
        self.directory = Path(tempfile.mkdtemp(dir=DIRECTORY))
        self.bootstrap = ",".join(f"127.0.0.1:{CLIENT_PORT + node}" for node in self.ids)
        self.nodes, self.clients, self.topic_count = {}, [], 0

    def __enter__(self):
        if self.has_tls:
            run(WEIR, "security", "init", self.directory / "tls", "--node", "1@127.0.0.1")
        for node in self.ids:
            path = self.directory / f"{node}.properties"
            path.write_text("".join(f"{name}={value}\n" for name, value in self.settings(node).items()))
            if self.system == "kafka":
                run("tests/runtimes.sh", "java", "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", path)
        began = time.monotonic()
        try:
            for node in self.ids:
                self.start(node)
            self.load("first-record", topic="first")
        except BaseException as error:
            self.__exit__(type(error))
            raise
        self.start_s = time.monotonic() - began
        return self

    def __exit__(self, error_type, *_):
        for process in [*self.nodes.values(), *self.clients]:
            process.kill()
            process.wait()
        if error_type:
            print((self.directory / "log").read_text(errors="replace")[-2000:])
        shutil.rmtree(self.directory)
        os.sync()

    def settings(self, node):
        size = len(self.ids)
        clients = f"CLIENTS://127.0.0.1:{CLIENT_PORT + node}"
        tls = {}
        if self.has_tls:
            clients += f",TLS://127.0.0.1:{TLS_PORT}"
            tls = {"ssl.keystore.type": "PEM", "ssl.keystore.location": self.directory / "tls/node-1.pem"}
        return tls | {
            "node.id": node,
            "cluster.id": CLUSTER_ID,
            "process.roles": "broker,controller",
            "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{CONTROLLER_PORT + voter}" for voter in self.ids),
            "listeners": f"{clients},NODES://:{NODE_PORT + node},CONTROLLER://127.0.0.1:{CONTROLLER_PORT + node}",
            "advertised.listeners": f"{clients},NODES://{self.peer_host}:{NODE_PORT + node}",
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,TLS:SSL,NODES:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "NODES",
            "log.dirs": self.directory / f"data-{node}",
            "default.replication.factor": size,
            "offsets.topic.replication.factor": size,
            "transaction.state.log.replication.factor": size,
            "transaction.state.log.min.isr": min(size, 2),
            "min.insync.replicas": min(size, 2),
            "weir.http.address": "",
        }

    def start(self, node):
        commands = {"kafka": ["tests/runtimes.sh", "kafka-node"], "weir": [WEIR, "server", "--config"]}
        program = commands.get(self.system, [self.system, "server", "--config"])
        command = [*program, self.directory / f"{node}.properties"]
        with open(self.directory / "log", "ab") as log:
            self.nodes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, node):
        self.nodes[node].kill()
        self.nodes.pop(node).wait()

    def cpu_s(self):
        stats = [Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split() for node in self.nodes.values()]
        return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")

    def memory_mib(self):
        """Resident memory without the pages of files."""
        lines = "".join(Path(f"/proc/{node.pid}/status").read_text() for node in self.nodes.values()).splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith(("RssAnon:", "RssShmem:"))) / 1024

    def new_topic(self, partitions=4, setting=None):
        self.topic_count += 1
        name = f"topic{self.topic_count}"
        more = ["--config", setting] if setting else []
        run(WEIR, "topic", "create", name, "-p", partitions, "-b", self.bootstrap, "--timeout", 60, *more)
        return name

    def start_load(self, workload, **options):
        options = {"bootstrap": self.bootstrap, "replicas": len(self.ids)} | options
        command = [DIRECTORY / "load", *(f"-{name}={value}" for name, value in options.items()), workload]
        self.clients.append(subprocess.Popen(command, stdout=subprocess.PIPE))
        return self.clients[-1]

    def figures_of(self, client):
        """Waits for a client. Adds the duration of the wait, and the nodes' CPU time and peak memory during it."""
        began, cpu_before_s, peak_mib = time.monotonic(), self.cpu_s(), 0
        while True:
            if any(node.poll() is not None for node in self.nodes.values()):
                raise RuntimeError(f"a node of {self.system} has stopped")
            peak_mib = max(peak_mib, self.memory_mib())
            try:
                output, _ = client.communicate(timeout=0.1)
                break
            except subprocess.TimeoutExpired:
                continue
        if client.returncode:
            raise RuntimeError(f"{client.args} failed on {self.system}")
        measured = {"s": time.monotonic() - began, "cpu_s": self.cpu_s() - cpu_before_s, "peak_mib": peak_mib}
        return json.loads(output) | measured

    def load(self, workload, **options):
        return self.figures_of(self.start_load(workload, **options))

    def evict(self, topic):
        """Removes the topic's segments from the page cache, and returns their paths."""
        os.sync()
        paths = list(self.directory.glob(f"data-*/{topic}-*/*.log"))
        for path in paths:
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return paths
