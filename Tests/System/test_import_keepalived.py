"""A keepalived.conf alone becomes a floating IP whose scripts and virtual servers work as they did."""

import json
import re
import socket
import subprocess
from collections import Counter
from contextlib import closing

import pytest

from harness import VIP, wait
from harness.kernel import PORT, Forwarding, ask
from harness.network import run


def converted(cluster, text):
    (cluster.folder / "keepalived.conf").write_text(text)
    imported = run(cluster.binary, "import", cluster.folder / "keepalived.conf")
    imported.expect()
    assert "\n0 NOT CONVERTED" in imported.err
    # Drops comments and quotes keys, outside strings.
    plain = re.sub(r'("(?:\\.|[^"\\])*")|//.*|(\w+): ', lambda at: at[1] or (f'"{at[2]}": ' if at[2] else ""), imported.out)
    return json.loads(re.sub(r",(\s*[]}])", r"\1", plain))


def test_scripts_work_as_with_keepalived(cluster):
    folder = cluster.folder
    for name, text in {
        "check": f"test ! -e {folder}/$TRIAD_NODE.sick",
        "tell": f'echo "$*" >> {folder}/$TRIAD_NODE.told',
    }.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    text = f"""
        vrrp_script service {{
            script "{folder}/check"
            interval 0.2
            timeout 5
        }}
        vrrp_instance VI_1 {{
            interface eth0
            priority 150
            virtual_ipaddress {{ {VIP}/24 }}
            track_script {{ service }}
            notify {folder}/tell
        }}"""
    made = converted(cluster, text)
    cluster.start(frontends=None, backends=None, leadership=made["leadership"], notify=made["notify"])

    def told(node):
        file = folder / f"{node}.told"
        return file.read_text().splitlines() if file.exists() else []

    first = cluster.owner()
    wait("the first owner's script", lambda: "INSTANCE VI_1 MASTER 150" in told(first))
    (folder / f"{first}.sick").touch()
    wait("the former owner's script", lambda: told(first)[-2:] == ["INSTANCE VI_1 FAULT 150", "INSTANCE VI_1 BACKUP 150"])
    wait("the next owner's script", lambda: told(cluster.owner())[-1:] == ["INSTANCE VI_1 MASTER 150"])


@pytest.mark.needs("curl")
def test_email_reaches_the_mail_server(cluster):
    text = f"""
        global_defs {{
            notification_email {{
                ann@example.com
                bob@example.com
            }}
            notification_email_from lb@example.com
            smtp_server 127.0.0.1 2525
        }}
        vrrp_instance VI_1 {{
            smtp_alert
            virtual_ipaddress {{ {VIP}/24 }}
        }}"""
    command = converted(cluster, text)["notify"][0]["command"]
    event = {"TRIAD_NODE": "n1", "TRIAD_EVENT": "vip-acquired", "TRIAD_TEXT": "100% $(of) it"}
    lines = []
    with cluster.host("mail").entered(), socket.create_server(("127.0.0.1", 2525)) as server:
        server.settimeout(30)
        with subprocess.Popen(command, env=event) as sender, server.accept()[0].makefile("rw", 1, newline="") as talk:
            print("220 ready", end="\r\n", file=talk, flush=True)
            for line in talk:
                lines.append(line.removesuffix("\r\n"))
                if "DATA" not in lines[:-1] or "." in lines:
                    print("354 go on" if lines[-1] == "DATA" else "250 done", end="\r\n", file=talk, flush=True)
    assert sender.returncode == 0
    assert lines[:4] == ["EHLO n1", "MAIL FROM:<lb@example.com>", "RCPT TO:<ann@example.com>", "RCPT TO:<bob@example.com>"]
    assert lines[-5:] == ["Subject: [n1] vip-acquired", "", "100% $(of) it", ".", "QUIT"]


@pytest.mark.needs("nft", "conntrack")
def test_virtual_servers_balance_and_fall_back(cluster):
    with closing(Forwarding(cluster)) as net:
        a, b = (f"{host.address} {PORT}" for host in net.hosts.values())
        check = "TCP_CHECK { retry 3 }"
        text = f"""
            vrrp_instance VI_1 {{
                interface eth0
                virtual_ipaddress {{ {VIP}/24 }}
            }}
            virtual_server {VIP} {PORT} {{
                delay_loop 0.3
                lb_algo wrr
                lb_kind NAT
                real_server {a} {{
                    weight 3
                    {check}
                }}
                real_server {b} {{ {check} }}
            }}
            virtual_server {VIP} {PORT} {{
                delay_loop 0.3
                protocol UDP
                sorry_server {b}
                real_server {a} {{ {check} }}
            }}"""
        made = converted(cluster, text)
        net.route_back("a", "b")
        client = cluster.client.address
        cluster.start(None, frontends=made["frontends"], backends=made["backends"])

        def reached(kind):
            try:
                return Counter(ask(net.connect(kind))[:2] for _ in range(8))
            except OSError:
                return {}

        wait("both weights", lambda: reached(socket.SOCK_STREAM) == {("a", client): 6, ("b", client): 2})
        wait("the real server", lambda: reached(socket.SOCK_DGRAM) == {("a", client): 8})
        net.servers["a"].stop()
        wait("the remaining server", lambda: reached(socket.SOCK_STREAM) == {("b", client): 8})
        wait("the sorry server", lambda: reached(socket.SOCK_DGRAM) == {("b", client): 8})
