"""`triad restart` asks the installed binary whether it can open the data, and a node never calls newer data damaged."""

import struct

from harness.network import run

# Another version answers one command differently. It isn't started in these tests.
OTHER = '#!/bin/sh\ncase $1 in {case} ;; esac\nexec {binary} "$@"\n'


def crc32c(data):
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ 0x82F63B78 * (value & 1)
    return value ^ 0xFFFFFFFF


def append_record(log, payload):
    """Appends an intact frame (Storage/StorageFormat.swift)."""
    data, at, sequence = log.read_bytes(), len(b"triad log 1\n"), 0
    while at < len(data):
        at, sequence = at + 24 + int.from_bytes(data[at + 4 : at + 8]), sequence + 1
    header = b"TRFR" + struct.pack(">IQI", len(payload), sequence, crc32c(payload))
    log.write_bytes(data + header + struct.pack(">I", crc32c(header)) + payload)


def test_a_restart_is_refused_if_the_installed_binary_is_too_old_or_cannot_open_the_data(cluster):
    cluster.start_api()
    (node,) = cluster.add_nodes(1)
    node.install(cluster.binary)
    cluster.start(vip=None)
    other = cluster.folder / "other"
    for case, reason in {
        "version) echo triad 0.2.1964; exit": "downgrade to 0.2.2059 first",
        "check-data) echo written by a newer version; exit 1": "can't open the data: written by a newer version",
    }.items():
        other.write_text(OTHER.format(case=case, binary=cluster.binary))
        other.chmod(0o755)
        node.install(other)
        node.triad("restart").expect("nothing was restarted", reason, code=1)


def test_newer_data_is_not_called_damaged(cluster):
    cluster.start_api()
    (node,) = cluster.start(cluster.add_nodes(1), vip=None)
    data = node.folder / "data"
    node.triad("check-data", data).expect("ok")
    node.process.kill()
    # One log entry with the unknown command 200.
    append_record(data / "log", bytes([2, 1, 4, 9, 1, 0, 200]) + b"\xff" * 9)
    before = (data / "log").read_bytes()
    for words in (["check-data", data], ["run", "--config", node.file, "--node", node.name]):
        said = node.triad(*words).expect("written by a newer version", "run the newer version", code=1)
        assert "damaged" not in said and "move" not in said
    assert (data / "log").read_bytes() == before
    (data / "log").write_bytes(before[:40] + bytes([before[40] ^ 1]) + before[41:])
    run(cluster.binary, "check-data", data).expect("is damaged at byte", code=1)
