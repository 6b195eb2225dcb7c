"""Writes the wheel with the binary and the pytest fixture, and prints its path.

Arguments: BINARY VERSION PLATFORM DIRECTORY. The same input gives the same bytes.
"""

import base64
import hashlib
import stat
import sys
import zipfile
from pathlib import Path

binary, version, platform, directory = sys.argv[1:]
# Python writes 0.3.0-dev as 0.3.0.dev.
version = version.replace("-", ".")
here = Path(__file__).resolve().parent
name, tag = f"weir_testing-{version}", f"py3-none-{platform}"
script, info = f"{name}.data/scripts/weir", f"{name}.dist-info"

METADATA = f"""Metadata-Version: 2.1
Name: weir-testing
Version: {version}
Summary: Weir's binary, and a pytest fixture that gives each test its own Kafka-compatible cluster
License: Apache-2.0
Classifier: Framework :: Pytest
Requires-Python: >=3.9
"""


def record(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"{path},sha256={digest},{len(content)}\n"


files = {str(it.relative_to(here)): it.read_bytes() for it in sorted(here.glob("weir_testing/*")) if it.is_file()}
files |= {
    script: Path(binary).read_bytes(),
    f"{info}/LICENSE": (here.parents[2] / "LICENSE").read_bytes(),
    f"{info}/METADATA": METADATA.encode(),
    f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: weir\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
    f"{info}/entry_points.txt": b"[pytest11]\nweir = weir_testing.plugin\n",
}
files[f"{info}/RECORD"] = ("".join(record(*it) for it in files.items()) + f"{info}/RECORD,,\n").encode()

output = Path(directory, f"{name}-{tag}.whl")
with zipfile.ZipFile(output, "w") as wheel:
    for path, content in files.items():
        entry = zipfile.ZipInfo(path)
        entry.external_attr = (stat.S_IFREG | (0o755 if path == script else 0o644)) << 16
        wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)
print(output)
