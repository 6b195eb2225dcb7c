"""Tests the installed wheel. `package.rs` runs this file together with the example of the manual."""

import subprocess
import sys
import time
from pathlib import Path

import pytest
from weir_testing import Weir, WeirError

FORKS_AND_DIES = """
import os, signal, sys, weir_testing
print(weir_testing.Weir().directory, flush=True)
if os.fork():
    os.kill(os.getpid(), signal.SIGKILL)
sys.stdin.read()
"""


@pytest.mark.parametrize("weir_settings", [{"num.partitions": it, "delete.topic.enable": False} for it in (2, 3)])
def test_each_test_has_its_own_cluster_and_settings(weir, weir_settings, monkeypatch):
    monkeypatch.setenv("WEIR_PROFILE", "missing")
    assert weir.run("topic", "create", "orders").split()[-2] == str(weir_settings["num.partitions"])
    with pytest.raises(WeirError, match="exists"):
        weir.run("topic", "create", "orders")


def test_run_keeps_every_byte(weir):
    value = b"a\rb\xc8\x01\n".decode(errors="surrogateescape")
    weir.run("produce", "raw", "--raw", input=value)
    assert weir.run("consume", "raw", "--from", "earliest", "--exit-at-end") == value


def test_an_error_has_the_output_of_its_command(weir, tmp_path):
    schema = tmp_path / "a.avsc"
    schema.write_text('"long"')
    weir.run("schema", "create", "a-value", schema)
    schema.write_text('"string"')
    with pytest.raises(WeirError, match="(?i)long"):
        weir.run("schema", "check", "a-value", schema)


def test_a_list_names_several_super_users():
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with Weir({"authorizer.class.name": authorizer, "super.users": ["User:a", "User:ANONYMOUS"]}) as weir:
        assert "orders" in weir.run("topic", "create", "orders")


def test_stop_removes_the_data():
    with Weir() as weir:
        assert weir.directory.is_dir()
    assert not weir.directory.exists()
    weir.stop()


def test_a_wrong_setting_raises_an_error(capfd):
    with pytest.raises(WeirError, match="exited with code 1"):
        Weir({"num.partitions": "many"})
    assert "num.partitions" in capfd.readouterr().err


def test_the_child_of_a_killed_process_does_not_keep_its_node():
    command = [sys.executable, "-c", FORKS_AND_DIES]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        directory = Path(process.stdout.readline().strip())
        assert directory.name.startswith("weir-")
        deadline = time.monotonic() + 60
        while directory.exists():
            assert time.monotonic() < deadline
            time.sleep(0.05)
