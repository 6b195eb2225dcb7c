"""The demo and the examples. They run here because the network namespace keeps their ports free."""

import json
import re
import signal
from pathlib import Path

from cluster import WEIR, Test
from processes import CLIENTS, Process, is_listening, run, wait

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"


class Examples(Test):
    def test_each_sign_up_gets_its_offer(self):
        result = run([EXAMPLES / "internet-offers/run.sh"], {"WEIR_CACHE": CLIENTS.parent})
        self.assertIn("All 300 sign-ups", result.stdout)

    def test_the_demo_survives_its_suggestions_and_leaves_nothing(self):
        # A background job inherits that SIGINT is ignored.
        demo = self.enterContext(Process("demo", ["env", "--default-signal=INT", EXAMPLES / "demo.sh"]))
        text = demo.wait_for("its start", lambda: "Ctrl-C" in (it := demo.output.read_text()) and it)
        lake = Path(re.search(r"files to (.*)", text)[1])
        listing = [WEIR, "group", "list", "-o", "json", "-b", "127.0.0.1:9712"]
        wait("the groups", lambda: {"billing", "reports", "mailers"} <= {
            it["group"] for it in json.loads(run(listing).stdout)})
        wait("a file", lambda: list(lake.rglob("*.parquet")))
        suggestions = text.split("another terminal:")[1].split("Ctrl-C")[0]
        self.assertEqual(run(["bash", "-ec", suggestions]).stdout.count('"cents"'), 5)
        demo.stop(signal.SIGINT)
        self.assertFalse(lake.parent.exists())
        wait("the end of the nodes", lambda: not any(map(is_listening, (9712, 9722, 9732))))
