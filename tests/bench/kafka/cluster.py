"""Runs nodes of Kafka or Weir with equal settings, and measures their CPU time and memory."""

import contextlib
import itertools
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
# The clusters of all systems run at the same time, so each has ports of its own.
FIRST_PORTS = itertools.cycle(range(10_000, 30_000, 100))
# A turn counts only if the compiler of Kafka's JVM takes less than this share of its CPU time.
COMPILER_SHARE_MAX = 0.05
WARM_UP_S_MAX = 900


def run(*command):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=900)
    if done.returncode:
        raise RuntimeError(f"{command} failed: {done.stderr[-2000:]}")
    return done.stdout


def stat_cpu_s(stat):
    """`stat` is the text of that file of a process or a thread."""
    fields = stat.rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def machine_idle_s():
    """Per core. It includes the time in which a core only waits for the disk."""
    fields = Path("/proc/stat").read_text().split()
    return (int(fields[4]) + int(fields[5])) / os.sysconf("SC_CLK_TCK") / os.cpu_count()


def warm_turns(count, measure):
    """Yields the figures of `count` calls. It leaves out the first call, and each one in which the JVM is not warm."""
    measure()
    deadline = time.monotonic() + WARM_UP_S_MAX
    while count:
        figures = measure()
        if figures["compiler_s"] <= COMPILER_SHARE_MAX * figures["cpu_s"]:
            count -= 1
            yield figures
            deadline = time.monotonic() + WARM_UP_S_MAX
        elif time.monotonic() > deadline:
            raise RuntimeError(f"the JVM still compiles after {WARM_UP_S_MAX} s: {figures}")


class Cluster:
    """`system` is kafka, weir, or the path of another build of Weir. Brokers reach each other at `peer_host`."""

    def __init__(self, system, size=1, peer_host="127.0.0.1", has_tls=False, more_settings=None):
        self.system, self.peer_host, self.has_tls = system, peer_host, has_tls
        self.more_settings = more_settings or {}
        self.ids = range(1, 1 + size)
        self.client_port = next(FIRST_PORTS)
        self.tls_port, self.node_port, self.controller_port = (self.client_port + more for more in (10, 20, 30))
        self.directory = Path(tempfile.mkdtemp(dir=DIRECTORY))
        self.bootstrap = ",".join(f"127.0.0.1:{self.client_port + node}" for node in self.ids)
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
        clients = f"CLIENTS://127.0.0.1:{self.client_port + node}"
        tls = {}
        if self.has_tls:
            clients += f",TLS://127.0.0.1:{self.tls_port}"
            tls = {"ssl.keystore.type": "PEM", "ssl.keystore.location": self.directory / "tls/node-1.pem"}
        voters = ",".join(f"{voter}@127.0.0.1:{self.controller_port + voter}" for voter in self.ids)
        controller = f"CONTROLLER://127.0.0.1:{self.controller_port + node}"
        return tls | self.more_settings | {
            "node.id": node,
            "cluster.id": CLUSTER_ID,
            "process.roles": "broker,controller",
            "controller.quorum.voters": voters,
            "listeners": f"{clients},NODES://:{self.node_port + node},{controller}",
            "advertised.listeners": f"{clients},NODES://{self.peer_host}:{self.node_port + node}",
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,TLS:SSL,NODES:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "NODES",
            "log.dirs": self.data_of(node),
            "default.replication.factor": size,
            "offsets.topic.replication.factor": size,
            "transaction.state.log.replication.factor": size,
            "transaction.state.log.min.isr": min(size, 2),
            "min.insync.replicas": min(size, 2),
            "log.segment.delete.delay.ms": 100,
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

    def times_s(self):
        """Clocks for the wall time, the nodes' CPU time, the part of it in the JVM's compiler, and the idle time."""
        processes = [Path(f"/proc/{node.pid}") for node in self.nodes.values()]
        threads = []
        for path in (path for process in processes for path in process.glob("task/*/stat")):
            with contextlib.suppress(OSError):
                threads.append(path.read_text())
        return {
            "s": time.monotonic(),
            "cpu_s": sum(stat_cpu_s((process / "stat").read_text()) for process in processes),
            "compiler_s": sum(stat_cpu_s(stat) for stat in threads if "CompilerThre" in stat),
            "idle_s": machine_idle_s(),
        }

    def memory_mib(self):
        """The resident memory of all nodes, and the part of it that is not the pages of files."""
        lines = "".join(Path(f"/proc/{node.pid}/status").read_text() for node in self.nodes.values()).splitlines()
        return [sum(int(line.split()[1]) for line in lines if line.startswith(names)) / 1024
                for names in ("VmRSS:", ("RssAnon:", "RssShmem:"))]

    def new_topic_name(self) -> str:
        self.topic_count += 1
        return f"topic{self.topic_count}"

    def new_topic(self, partitions=4, setting=None):
        name = self.new_topic_name()
        more = ["--config", setting] if setting else []
        run(WEIR, "topic", "create", name, "-p", partitions, "-b", self.bootstrap, "--timeout", 60, *more)
        return name

    @contextlib.contextmanager
    def topic(self, partitions=4, setting=None):
        """A topic for one turn. Its files are gone before the next turn, which can then use their pages again."""
        name = self.new_topic(partitions, setting)
        yield name
        run(WEIR, "topic", "delete", name, "-b", self.bootstrap, "--timeout", 60)
        deadline = time.monotonic() + 120
        while any(entry.startswith(f"{name}-") for node in self.ids for entry in os.listdir(self.data_of(node))):
            if time.monotonic() > deadline:
                raise RuntimeError(f"{self.system} does not delete the files of {name}")
            time.sleep(0.1)

    def data_of(self, node):
        return self.directory / f"data-{node}"

    def start_client(self, *command):
        self.clients.append(subprocess.Popen([str(word) for word in command], stdout=subprocess.PIPE, text=True))
        return self.clients[-1]

    def start_load(self, workload, **options):
        options = {"bootstrap": self.bootstrap, "replicas": len(self.ids)} | options
        flags = (f"-{name}={value}" for name, value in options.items())
        return self.start_client(DIRECTORY / "load", *flags, workload)

    def wait_for(self, client):
        """Returns a client's output, how far the clocks of `times_s` have advanced, and the peak of `memory_mib`."""
        before, peak_mib = self.times_s(), [0, 0]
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
        used = {name: value - before[name] for name, value in self.times_s().items()}
        return used | {"output": output, "peak_mib": peak_mib}

    def figures_of(self, client):
        """Like `wait_for`, with the figures that the load generator prints."""
        measured = self.wait_for(client)
        return json.loads(measured["output"]) | measured

    def load(self, workload, **options):
        return self.figures_of(self.start_load(workload, **options))

    def load_new_topic(self, workload, partitions=4, setting=None, **options):
        with self.topic(partitions, setting) as topic:
            return self.load(workload, topic=topic, **options)

    def evict(self, topic):
        """Removes the topic's segments from the page cache, and returns their paths."""
        os.sync()
        paths = list(self.directory.glob(f"data-*/{topic}-*/*.log"))
        for path in paths:
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return paths
