"""The demo and the examples. They run here because the network namespace keeps their ports free."""

import json
import re
import shutil
import signal
from pathlib import Path

from cluster import WEIR, Test
from processes import CLIENTS, Process, is_listening, run, wait

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"


class Examples(Test):
    def weir(self, command):
        return run([WEIR, *command.split(), "-b", "127.0.0.1:9712"]).stdout

    def replicas(self):
        return {str(it) for row in json.loads(self.weir("partition list orders -o json")) for it in row["replicas"]}

    def explore(self, name):
        """Runs an example with --stay. It must print the result that its README shows, whose commands must work."""
        command = ["env", "--default-signal=INT", EXAMPLES / name / "run.sh", "--stay"]
        example = self.enterContext(Process(name, command, {"WEIR_CACHE": CLIENTS.parent}))
        text = example.wait_for("its end", lambda: "Ctrl-C" in (it := example.output.read_text()) and it, timeout_s=300)
        readme = (EXAMPLES / name / "README.md").read_text()
        self.assertIn(readme.split("## Expected output")[1].split("```")[1].splitlines()[-1], text)
        environment = Path(re.search(r"  \. (.*)", text)[1])
        commands = readme.split("## Explore")[1].split("```")[1].removeprefix("sh")
        run(["bash", "-ec", f". {environment}{commands}"])
        example.stop(signal.SIGINT)
        self.assertFalse(environment.parent.exists())

    def test_each_sign_up_gets_its_offer(self):
        self.explore("internet-offers")

    def test_payments_reach_minio_through_a_secured_cluster(self):
        if not (shutil.which("minio") or (CLIENTS.parent / "minio").exists()):
            self.skipTest("MinIO is not installed")
        self.explore("payment-archive")

    def test_the_demo_survives_its_suggestions_and_leaves_nothing(self):
        # A background job inherits that SIGINT is ignored.
        demo = self.enterContext(Process("demo", ["env", "--default-signal=INT", EXAMPLES / "demo.sh"]))
        text = demo.wait_for("its start", lambda: "Ctrl-C" in (it := demo.output.read_text()) and it)
        self.assertIn("4", self.replicas())
        lake = Path(re.search(r"files to (.*)", text)[1])
        listing = [WEIR, "group", "list", "-o", "json", "-b", "127.0.0.1:9712"]
        wait("the groups", lambda: {"billing", "reports", "mailers"} <= {
            it["group"] for it in json.loads(run(listing).stdout)})
        wait("a file", lambda: list(lake.rglob("*.parquet")))
        demo.wait_for("the healing", lambda: "Healed" in demo.output.read_text(), timeout_s=240)
        wait("the new replicas", lambda: self.replicas() == {"1", "2", "3"})
        wait("the slow group", lambda: "slow" in self.weir("group lag reports"), timeout_s=120)
        self.assertGreater(json.loads(self.weir("consume large-orders --max 1 --read-committed"))["cents"], 32000)
        copies = "consume large-orders --from earliest --exit-at-end --read-committed -o json"
        wait("large orders from all partitions", lambda: len({
            json.loads(it)["partition"] for it in self.weir(copies).splitlines()}) == 6, timeout_s=120)
        suggestions = text.split("another terminal:")[1].split("Ctrl-C")[0]
        self.assertEqual(run(["bash", "-ec", suggestions]).stdout.count('"cents"'), 5)
        demo.stop(signal.SIGINT)
        self.assertFalse(lake.parent.exists())
        wait("the end of the nodes", lambda: not any(map(is_listening, (9712, 9722, 9732, 9742))))
