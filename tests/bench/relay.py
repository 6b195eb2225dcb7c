"""Relays one connection to a port on loopback. Prints its own port, and at the end its CPU seconds per GB."""

import select
import socket
import sys
import time

with socket.create_server(("127.0.0.1", 0)) as listener:
    print(listener.getsockname()[1], flush=True)
    client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", int(sys.argv[1])))
buffer, total_bytes, before_s = memoryview(bytearray(1 << 20)), 0, time.process_time()
while length := (source := select.select([client, server], [], [])[0][0]).recv_into(buffer):
    (server if source is client else client).sendall(buffer[:length])
    total_bytes += length
print(f"{(time.process_time() - before_s) * 1e9 / total_bytes:.2f}")
