"""What is done to the node that owns the VIP, the same for everyone; and what it is called in the table."""

import signal
import time

from systems import NODES, address

#: How long is looked at from a fault on, seconds: longer than keepalived needs at its defaults.
SECONDS = 6
#: How long everything stands still.
FROZEN = 5


class Fault:
    def __init__(self, name, title, seconds, do, undo=None):
        self.name, self.title, self.seconds, self.do, self.undo = name, title, seconds, do, undo


def crash(system, owner):
    host = system.network[owner]
    # Stopped first, so that none acts on another's end. `Host.freeze` lists the processes three times, which would be measured.
    host.send_signal(signal.SIGSTOP)
    system.network.cable(host, "down")
    host.send_signal(signal.SIGKILL)


def plug_in(system, owner):
    # A machine that has died returns without its sockets. One of them would answer a client that has reused its port.
    system.network[owner].run("ss", "--tcp", "--kill", "state", "connected")
    system.network.cable(system.network[owner], "up")


def freeze(system, owner):
    system.network[owner].send_signal(signal.SIGSTOP)
    time.sleep(FROZEN)
    system.network[owner].thaw()


def drop(system, node, senders):
    rules = "".join(f"ip saddr {address(sender)} drop; " for sender in senders)
    system.network[node].run("nft", f"table inet cut {{ chain in {{ type filter hook input priority -300; {rules}}}; }}").expect()


def cut(system, owner, others):
    # One node after the other, as for the published figures. The switch's `cut` would drop on all links at once.
    for other in others:
        drop(system, other, [owner])
    drop(system, owner, others)


def heal(system, owner):
    for node in NODES:
        system.network[node].run("nft", "table inet cut; delete table inet cut").expect()


def others_than(owner):
    return [node for node in NODES if node != owner]


CRASH = Fault("crash", "the owner's machine dies", SECONDS, crash, plug_in)
CUT_OFF = Fault("cut-off", "the owner is cut off from the other nodes, but not from clients", SECONDS,
                lambda system, owner: cut(system, owner, others_than(owner)), heal)
ALL = [
    Fault("kill", "the VIP process is killed", SECONDS, lambda system, owner: system.kill_director(owner)),
    Fault("proxy", "the proxy process is killed", SECONDS, lambda system, owner: system.kill_proxy(owner)),
    CRASH,
    Fault("cable", "the owner's cable is pulled", SECONDS,
          lambda system, owner: system.network.cable(system.network[owner], "down"),
          lambda system, owner: system.network.cable(system.network[owner], "up")),
    Fault("freeze", f"the owner freezes for {FROZEN} s", FROZEN + 2, freeze),
    CUT_OFF,
    Fault("cut-link", "the owner's link to one node is cut", SECONDS,
          lambda system, owner: cut(system, owner, others_than(owner)[:1]), heal),
    Fault("stop", "the owner is stopped for maintenance", SECONDS, lambda system, owner: system.stop(owner)),
]
