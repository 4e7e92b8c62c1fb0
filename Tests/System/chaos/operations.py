"""What operators do and what goes wrong. Each operation states how it changes the facts and which failures it excuses.

Most operations toggle: `ban far tool` bans that client, or lifts that ban. An operation that doesn't fit the state raises
`SkipError`, so every subsequence of a sequence is valid too.
"""

import json
import math
import random
import re
import shutil
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from chaos import model, moves
from chaos.clients import ADDRESSES
from chaos.configuration import MISTAKES, PORTS, RELEASES, ROUTER, SERVERS, SETTINGS
from chaos.history import DELAY, Exchange, Period
from chaos.invariants import Violation, ViolationError
from chaos.world import World, replace_file
from harness import TOKEN, VIP, Node
from harness.operations import member

ROLES = ["owner", "owner", "former", "standby"]
# The office is never blocked, so that its long connections always have something to lose.
BLOCKED = ["near", "far", "abroad"]

Action = Callable[..., None]


class SkipError(Exception):
    """The operation doesn't fit the current state."""


@dataclass(frozen=True)
class Operation:
    action: Action
    weight: float
    choices: tuple[Sequence[str], ...]


OPERATIONS: dict[str, Operation] = {}


def operation(weight: float, *choices: Sequence[str]) -> Callable[[Action], Action]:
    """Registers an operation with its relative frequency, and the values of each argument."""

    def register(action: Action) -> Action:
        OPERATIONS[action.__name__.replace("_", "-")] = Operation(action, weight, choices)
        return action

    return register


def generate(seed: int, count: int) -> list[str]:
    """Each seed omits some kinds of operations, so that the others meet more often (swarm testing)."""
    chance = random.Random(seed)
    names = [name for name in OPERATIONS if name in ("heal", "handover") or chance.random() < 0.7]
    chosen = chance.choices(names, [OPERATIONS[name].weight for name in names], k=count)
    return [" ".join([name, *map(chance.choice, OPERATIONS[name].choices)]) for name in chosen]


def parse(text: str) -> list[str]:
    steps = [" ".join(step.split()) for step in text.split(",") if step.strip()]
    for name, *arguments in map(str.split, steps):
        if name not in OPERATIONS:
            raise ValueError(f"{name!r} is no operation: use {', '.join(OPERATIONS)}")
        choices = OPERATIONS[name].choices
        if len(arguments) != len(choices) or any(word not in choice for word, choice in zip(arguments, choices, strict=True)):
            raise ValueError(f"{name} needs one value of each of {[sorted(set(choice)) for choice in choices]}, not {arguments}")
    return steps


def unless(obstacle: object) -> None:
    if obstacle:
        raise SkipError


def is_on_a_node(exchange: Exchange) -> bool:
    """A program on a node loses its connections when the VIP arrives or leaves."""
    return exchange.request.client in model.NODES


def is_lost_in_failover(start: float) -> Callable[[Exchange], bool]:
    """Only the kernel's connections survive, once they have been copied."""
    return lambda exchange: (
        not (exchange.request.service in model.KERNEL and exchange.request.server and exchange.opened < start - DELAY)
    )


# Changes of the configuration.


@contextmanager
def toggling(world: World, settings: set[str]) -> Iterator[None]:
    """The block changes these settings. Turning `keepSource` off ends the flows that have their client's address."""
    ends_flows = "keep-source" in settings & world.facts
    excusing = world.history.excusing(lambda one: ends_flows and one.request.service == "kernel", limit=math.inf)
    with excusing, world.history.toggling(*settings):
        yield


def agree(world: World, changed: set[str], *command: str) -> None:
    with toggling(world, changed):
        world.cluster.config |= world.sections()
        words = command or ("apply", str(world.cluster.save()), "--yes", "--no-canary")
        result = json.loads(world.command(*words, "--overwrite", "--json"))
    world.record_revision(result["revision"], changed)


@operation(6, SETTINGS)
def apply(world: World, setting: str) -> None:
    agree(world, {setting})


@operation(0.7, SETTINGS)
def canary(world: World, setting: str) -> None:
    """Applies a change under enough traffic for a canary, which takes a minute."""
    # The new limit refuses the clients' large uploads, and the canary would rightly fail.
    unless(setting == "applications" and not world.has(setting))
    # A busy machine can double a response time of a millisecond, and the canary would rightly fail.
    with world.servers.responding_after(0.3), world.clients.crowd(), toggling(world, {setting}):
        # The owner judges by its recent traffic whether a canary is possible.
        time.sleep(20)
        world.cluster.config |= world.sections()
        result = json.loads(world.command("apply", world.cluster.save(), "--yes", "--overwrite", "--json"))
        print(f"    {result['result']}, canary: {result.get('canary')}")
    world.record_revision(result["revision"], {setting})
    # Triad skips the canary if no standby is suitable.
    unless((result.get("canary") or {}).get("result") != "passed")


@operation(3, SETTINGS)
def reload(world: World, setting: str) -> None:
    """Edits the file on every node."""
    unless(world.has("away"))
    with toggling(world, {setting}):
        world.cluster.config |= world.sections()
        for node in world.nodes:
            node.configure()
            world.command("reload", node=node)


@operation(3)
def rollback(world: World) -> None:
    """Returns to the latest revision that differs."""
    earlier = [number for number, settings in world.revisions.items() if settings != world.settings()]
    unless(not earlier)
    agree(world, world.revisions[max(earlier)] ^ world.settings(), "rollback", str(max(earlier)), "--yes")


@operation(2, list(MISTAKES))
def mistake(world: World, name: str) -> None:
    """Applies a harmful file without consent. Nothing may change."""
    file = world.cluster.save()
    file.write_text(file.read_text().replace(*MISTAKES[name]))
    result = world.node("standby").triad("apply", file, "--overwrite", "--json")
    if json.loads(result.out)["result"] != "refused":
        world.judge.report(Violation("a harmful change needed no consent", name, result.out.strip()))
        # Lets the clients show the harm too.
        time.sleep(3 * DELAY)
        agree(world, set())


# Lists, bans, names and servers.


@operation(4, BLOCKED)
def blocklist(world: World, client: str) -> None:
    unless("damaged list" in world.facts)
    with world.history.toggling(f"listed {client}", delay=DELAY + 2):
        world.write_list()


@operation(1.5)
def damage_list(world: World) -> None:
    """A download replaces the list with an error page."""
    unless("damaged list" in world.facts or world.has("away"))
    # All nodes must have read the last good list.
    calm(world)
    world.facts.add("damaged list")
    replace_file(world.blocklist, "<html>502 Bad Gateway</html>\n")

    def remedy() -> None:
        world.facts.remove("damaged list")
        world.write_list()

    world.remedies.append(remedy)
    world.expect_status()


@operation(4, BLOCKED, model.BAN_OWNERS)
def ban(world: World, client: str, owner: str) -> None:
    fact = f"banned {client} by {owner}"
    verb = "unban" if fact in world.facts else "ban"
    with world.history.toggling(fact):
        world.command(verb, ADDRESSES[client], "--owner", owner)


@operation(3, list(SERVERS))
def name(world: World, server: str) -> None:
    """Adds the server to the name that is discovered, or removes it."""
    # A name that keeps changing looks like a rotating subset, whose addresses stay for 30 s instead of 10 s.
    is_rotating = sum(fact.startswith("named") for _, fact in world.history.changes) > 3
    with world.history.toggling(f"named {server}", delay=DELAY + (30 if is_rotating else 10)):
        world.write_names()


@operation(4, list(SERVERS))
def container(world: World, name: str) -> None:
    """Starts or stops a labelled container. The last one is recreated, and its requests must wait for that."""
    unless("docker" not in world.facts)
    running = set(world.docker.api.containers)
    with world.history.toggling(*[f"container {name}"] * (running != {name})):
        if name in running:
            world.docker.api.remove(name)
            world.expect_containers()
        if name not in running or running == {name}:
            world.start_container(name)
            world.expect_containers()


@operation(1)
def crash_agent(world: World) -> None:
    world.docker.agent.kill()
    world.start_agent()


def wait_for_switch(world: World) -> None:
    """While a node is away, each new leader delays a switch by some seconds."""
    usable = model.usable(world.facts)

    def has_switched() -> bool:
        selections = [one["selected"] for one in world.owner().status().get("backends", []) if one["name"] in model.SINGLE]
        return bool(selections) and all(one["server"] in usable and not one["switching"] for one in selections)

    world.expect("a selected server", has_switched)


@operation(3, list(SERVERS))
def drain(world: World, server: str) -> None:
    """Drains the server in all backends that list it, or makes it ready. A switch of `single` resets connections."""
    unless(not model.usable(world.facts) - {server})
    verb = "ready" if f"drained {server}" in world.facts else "drain"
    switched = model.SINGLE if verb == "drain" else set()
    names = {backend["name"] for backend in world.cluster.config["backends"] if "servers" in backend} - {"release"}
    with world.history.toggling(f"drained {server}"):
        for name in sorted(names - switched):
            world.command(verb, f"{name}/{server}")
        with world.history.excusing(lambda one: one.request.service in switched):
            for name in sorted(switched):
                world.command(verb, f"{name}/{server}")
            wait_for_switch(world)


@operation(3, list(SERVERS), ["drop", "reject"])
def fail_server(world: World, server: str, verdict: str) -> None:
    """The server's machine is silent, or refuses everything."""
    unless(not model.usable(world.facts) - {server} or world.has("down"))
    host, fact = world.hosts[server], f"down {server}"
    rules = "meta l4proto tcp reject with tcp reset; reject" if verdict == "reject" else "drop"

    def wait_for(health: str) -> None:
        def is_agreed() -> bool:
            servers = [one for node in world.present() for one in node.servers() if one["address"].startswith(host.address)]
            return bool(servers) and all(one["health"] == health for one in servers)

        world.expect(f"a server that is {health}", is_agreed)

    def remedy() -> None:
        with world.history.toggling(fact):
            host.run("nft", "delete table ip failure").expect()
            wait_for("up")

    def may_use_it(exchange: Exchange) -> bool:
        knowledge = world.history.during(exchange.since, exchange.ended)
        return server in knowledge.possible(lambda facts: model.candidates(exchange.request, facts))

    with world.history.toggling(fact), world.history.excusing(may_use_it):
        host.run("nft", f"table ip failure {{ chain in {{ type filter hook input priority 0; {rules}; }}; }}").expect()
        wait_for("down")
        wait_for_switch(world)
    world.remedies.append(remedy)
    world.expect_status()


@operation(3, list(SERVERS), ["fails", "hangs", "lags"], ["alone", "handover", "apply"])
def sicken(world: World, server: str, sickness: str, meanwhile: str) -> None:
    """The shop on one server is sick but passes its check. Every node must report it."""
    unless("adaptive" not in world.facts or model.usable(world.facts) != set(SERVERS) or world.has("failing"))
    calm(world)

    def is_avoided() -> list[bool]:
        return [any(f"shop/{server} is avoided" in text for text in texts) for texts in world.problems().values()]

    def enough_clients() -> AbstractContextManager[None]:
        """Slowness shows only in dozens of responses, and most of the usual clients may be banned."""
        return world.clients.crowd(interval=0.05) if sickness == "lags" else nullcontext()

    world.expect("servers in use", lambda: not any(one["avoided"] for one in world.owner().servers("shop")))
    stayed: set[int] = set()

    def began_the_silence(exchange: Exchange) -> bool:
        """Such a request may be what blocks the server, so it stays. Each leader has one or two."""
        has_hung = sickness == "hangs" and exchange.request.host == "shop.test" and exchange.outcome.startswith("504")
        if has_hung and len(stayed) < 4:
            stayed.add(id(exchange))
        return id(exchange) in stayed

    with world.history.excusing(began_the_silence, limit=math.inf):
        world.servers.sickness[server] = sickness
        with enough_clients():
            world.expect("an avoided server", lambda: all(is_avoided()))
        if arguments := {"handover": ["standby"], "apply": ["header"]}.get(meanwhile):
            OPERATIONS[meanwhile].action(world, *arguments)
        time.sleep(DELAY)
        del world.servers.sickness[server]
    world.expect("a recovered server", lambda: not any(is_avoided()))


@operation(1, ["fails", "hangs"])
def break_shop(world: World, sickness: str) -> None:
    """The shop is sick on all servers but passes its checks, until the status watch has judged the outage."""
    calm(world)
    checks = world.watch.checks["shop.test"]
    with world.history.excusing(lambda exchange: exchange.request.host in ("shop.test", "box.test"), limit=math.inf):
        world.servers.sickness |= dict.fromkeys(SERVERS, sickness)
        # Most of the usual clients may be banned, and the watch needs enough failures.
        with world.clients.crowd(interval=0.25):
            world.expect("a long outage", lambda: world.watch.checks["shop.test"] > checks)
        world.servers.sickness.clear()


@operation(1)
def block_udp(world: World) -> None:
    """The servers' firewalls drop the clients' datagrams for a while. Health checks still pass."""
    rule = f"ip saddr {VIP} udp dport {PORTS['udp']} drop"
    with world.history.excusing(lambda exchange: exchange.request.service == "udp", limit=math.inf):
        world.facts.add("udp blocked")
        for server in SERVERS:
            world.hosts[server].run(
                "nft", f"table ip wall {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}"
            ).expect()
        world.expect_status()
        for server in SERVERS:
            world.hosts[server].run("nft", "delete table ip wall").expect()
        world.facts.remove("udp blocked")


@operation(3, ["alone", "handover", "kill", "apply"])
def deploy(world: World, meanwhile: str) -> None:
    """Deploys the other version. The command is killed, something else happens, and the same command finishes the deploy."""
    unless(world.has("away") or world.has("failing"))
    address = f"{ROUTER}:{RELEASES['blue' if 'green' in world.facts else 'green']}"
    words = ["deploy", "release", address, "--steps", "50%", "--step-time", "2s", "--watch", "1s"]
    with world.history.toggling("green"):
        command = world.node("standby").spawn_triad(*words)
        world.expect("the start of the deploy", lambda: "deploy of release" in command.output, lambda: command.output)
        command.kill()
        if arguments := {"handover": ["standby"], "kill": ["owner", "all"], "apply": ["timeout"]}.get(meanwhile):
            OPERATIONS[meanwhile].action(world, *arguments)
        world.command(*words)


# Planned work on nodes.


def hand_over(world: World, successor: Node) -> None:
    def is_accepted() -> bool:
        """Right after another move, the successor may lack the kernel's flows. Then the command asks for a later attempt."""
        result = world.node("standby").triad("handover", "--to", successor.name)
        if result.code != 0 and "still copying" not in result.text:
            raise ViolationError(Violation("a command failed", "handover", result.text.strip()))
        return result.code == 0

    owner = world.owner()
    with world.history.excusing(is_on_a_node):
        world.expect("a successor with all flows", is_accepted)
        world.expect("the new owner", lambda: world.owner() is successor)
    world.former = owner


@operation(7, ["former", "standby"])
def handover(world: World, role: str) -> None:
    unless(f"failing {world.node(role)}" in world.facts)
    hand_over(world, world.node(role))


@operation(2)
def circle(world: World) -> None:
    """Hands over six times without a pause."""
    for role in ("standby", "former") * 3:
        handover(world, role)


def victim(world: World, role: str) -> Node:
    """Only one node is out of order at a time, so that the others have a quorum and a choice."""
    if world.has("away") or world.has("failing"):
        heal(world)
    return world.node(role)


def restart_nodes(world: World, nodes: list[Node], restart: Callable[[], object]) -> None:
    """A restart closes only the TCP sessions that the node itself serves, at the end of a drain of any length."""
    names = {node.name for node in nodes}
    with world.history.excusing(lambda one: is_on_a_node(one) or bool(one.request.server) and one.via in names, limit=math.inf):
        restart()
        world.wait_until_ready()


@operation(3, ROLES, ["command", "signal"])
def restart(world: World, role: str, means: str) -> None:
    node = victim(world, role)

    def stop_and_start() -> None:
        if code := node.process.stop():
            raise ViolationError(Violation("a command failed", "run", f"{node} exited with {code} after SIGTERM"))
        node.start()

    restart_nodes(world, [node], stop_and_start if means == "signal" else lambda: world.command("restart", node.name))


@operation(2, ROLES)
def evacuate_node(world: World, role: str) -> None:
    """Evacuates a node, kills it the moment that it may go down, and brings it back."""
    node = victim(world, role)

    def reboot() -> None:
        world.command("evacuate", node.name, "--wait", "1m", "--drain-timeout", "10s")
        node.process.kill()
        world.expect("the end of the node's processes", lambda: not node.pids())
        node.start()
        world.command("restore", node.name, "--wait", "1m")

    restart_nodes(world, [node], reboot)


@operation(2, list(SERVERS))
def evacuate_server(world: World, server: str) -> None:
    """Evacuates a server's machine for a while. The cluster must refuse the machine of a selected or a last server."""
    unless(world.has("away"))
    calm(world)
    words = ["evacuate", SERVERS[server], "--drain-timeout", "5s", "--accept", "blog"]
    selected = {one["selected"]["server"] for one in world.owner().status()["backends"] if one["name"] in model.SINGLE}
    if server in selected or not model.usable(world.facts) - {server}:
        if "must not go down" not in (text := world.node("standby").triad(*words).text):
            raise ViolationError(Violation("a harmful change needed no consent", "evacuate", text))
        return
    with world.history.toggling(f"evacuated {server}"):
        world.command(*words, "--wait", "1m")
    calm(world)
    time.sleep(2)
    with world.history.toggling(f"evacuated {server}"):
        world.command("restore", SERVERS[server])


@operation(1.5, ["one", "all"])
def downgrade_and_upgrade(world: World, extent: str) -> None:
    """Installs the previous release, moves the VIP to it, and installs the current binary again."""
    assert world.previous
    heal(world)
    owner = world.owner()
    nodes = world.nodes if extent == "all" else [world.node("standby")]

    def restart_with(binary: Path, *options: str) -> None:
        for node in nodes:
            node.install(binary)
        restart_nodes(world, nodes, lambda: world.command("restart", *[nodes[0].name] * (extent == "one"), *options))

    # The release isn't optimized, so a canary would find it slower.
    restart_with(world.previous, "--at-once")
    if world.owner() is owner:
        hand_over(world, nodes[0])
    time.sleep(2)
    restart_with(world.binary, "--yes")


# Nodes that return with other data.


def rebuild(world: World, node: Node, prepare: Callable[[], object], is_restored: bool = False) -> None:
    """Stops the node, empties its data directory, and starts it after `prepare`. Then the clients test its guards."""
    last = max(world.revisions, default=0)

    def expect_line(what: str, text: str) -> None:
        world.expect(what, lambda: text in node.process.output[start:])

    def start_unheard() -> None:
        """The peers name the node's lost run only until they hear the new one, which can take less than a heartbeat."""
        world.cluster.isolate(node, one_way=True)
        node.start()
        expect_line("a node that notices its old data", "its disk has no record")
        world.cluster.heal()

    def replace() -> None:
        node.process.stop()
        shutil.rmtree(node.folder / "data")
        prepare()
        if is_restored:
            start_unheard()
        else:
            node.start()
        expect_line("a node that votes again", "this node has synced")

    moves.wait_for_reasons(world)
    start = len(node.process.output)
    restart_nodes(world, [node], replace)
    hand_over(world, node)
    output = node.process.output[start:]
    older = [number for number in re.findall(r"reload: revision (\d+)", output) if int(number) < last]
    if older or node.file.read_text() != world.cluster.text():
        raise ViolationError(Violation("a node brought back the past", "its file", f"{node} loaded the revisions {older}"))
    if events := re.findall(rf"{node} (?:ban|admin): .*", output):
        raise ViolationError(Violation("a node brought back the past", "events", events[0]))


@operation(2, ROLES, ["data", "machine"])
def lose_disk(world: World, role: str, extent: str) -> None:
    """The node starts with an empty data directory, or a new machine joins in its place."""
    heal(world)
    node = world.node(role)

    def join() -> None:
        for name in ("triad.json5", "gossip.key", "admin.token", "node"):
            (node.folder / name).unlink(missing_ok=True)
        inviter = next(other for other in world.nodes if other is not node)
        world.expect("an unreachable node", lambda: not member(inviter.status(), node)["alive"])
        code = world.command("invite", node=inviter).split()[-1]
        world.command("join", code, "--directory", node.folder, node=node)

    rebuild(world, node, join if extent == "machine" else lambda: None)


@operation(2, ROLES)
def back_up(world: World, role: str) -> None:
    node = victim(world, role)
    copy = world.cluster.folder / f"backup{next(world.cluster.numbers)}"

    def stop_and_copy() -> None:
        node.process.stop()
        shutil.copytree(node.folder / "data", copy)
        node.start()

    restart_nodes(world, [node], stop_and_copy)
    world.backup = node, copy


@operation(2)
def restore_backup(world: World) -> None:
    """The node gets its old data directory back, beside the current file."""
    if not world.backup:
        raise SkipError
    heal(world)
    node, copy = world.backup
    rebuild(world, node, lambda: shutil.copytree(copy, node.folder / "data"), is_restored=True)


@operation(1)
def lengthen_log(world: World) -> None:
    """Appends enough entries for a compaction, so that a node that returns gets a snapshot."""
    owner = world.owner()
    for _ in range(520):
        response = owner.get(f"{owner.url}/admin/unban", '{"address": "198.51.100.1"}', Authorization=f"Bearer {TOKEN}")
        if '"ok":true' not in response:
            raise ViolationError(Violation("a command failed", "unban", response))


# Faults of nodes.


def lose(world: World, node: Node, cause: Callable[[], object], cure: Callable[[], object]) -> None:
    """Takes one node away until `heal`. The others must report that, and serve."""
    history, absence = world.history, Period()
    history.absences.append(absence)
    # The loss of a standby harms only its own connections, and those of earlier owners that pass through it.
    is_lost = is_lost_in_failover(absence.start) if node is world.owner() else lambda one: bool(one.via) and one.opened < one.sent
    own = history.excuse(lambda one: node.name in (one.via, one.request.client))
    with history.excusing(is_lost):
        world.facts.add(f"away {node}")
        cause()
        world.wait_until_ready()
        world.expect_status()

    def remedy() -> None:
        cure()
        world.facts.remove(f"away {node}")
        world.wait_until_ready()
        own.close()
        absence.close()

    world.remedies.append(remedy)


@operation(2.5, ROLES, ["main", "all"])
def kill(world: World, role: str, processes: str) -> None:
    node = victim(world, role)
    lose(world, node, node.kill if processes == "all" else lambda: node.process.stop(signal.SIGKILL), node.start)


@operation(2, ROLES)
def stall(world: World, role: str) -> None:
    """Freezes a node for much less than the lease, which excuses nothing."""
    node = world.node(role)
    began, seconds = time.monotonic(), 0.0
    # A starved test thaws the node late. After a second the kernel has removed the VIP, as it should.
    with world.history.excusing(lambda _: seconds > 1):
        node.freeze()
        time.sleep(0.3)
        node.thaw()
        seconds = time.monotonic() - began


@operation(2, ROLES)
def freeze(world: World, role: str) -> None:
    node = victim(world, role)
    lose(world, node, node.freeze, node.thaw)


@operation(2, ROLES)
def partition(world: World, role: str) -> None:
    node = victim(world, role)
    lose(world, node, lambda: world.cluster.isolate(node), world.cluster.heal)


@operation(1)
def kill_all(world: World) -> None:
    """All nodes crash, and start again."""
    unless(world.has("away"))
    with world.history.excusing(lambda _: True):
        for node in world.nodes:
            node.kill()
        for node in world.nodes:
            node.start()
        world.wait_until_ready()


@operation(2.5, ROLES)
def fail_check(world: World, role: str) -> None:
    """The node fails its leadership check. It hands over, and resets the sessions that it serves itself."""
    node = victim(world, role)
    fact = f"failing {node}"
    # From its third failure on, a node waits ever longer before it takes over.
    unless(sum(changed == fact for _, changed in world.history.changes) >= 4)
    own = world.history.excuse(lambda one: bool(one.request.server) and one.via == node.name)

    def is_unanswered_session(one: Exchange) -> bool:
        """The owner may accept a session just before the VIP leaves, and reset it before a response has named the node."""
        if one.request.service != "floating" or one.via or "reset by peer" not in one.detail:
            return False
        owners = [change.owners for change in world.ownership.changes if change.owners and change.at <= one.opened]
        return owners[-1:] == [{node}]

    with world.history.toggling(fact), world.history.excusing(is_on_a_node), world.history.excusing(is_unanswered_session, 0):
        world.servers.stop(world.checked[node])
        world.expect_status()
        world.wait_until_ready()

    def remedy() -> None:
        with world.history.toggling(fact):
            world.pass_check(node)
            world.wait_until_ready()
        own.close()

    world.remedies.append(remedy)


@operation(2, ["owner", "standby", "dead"])
def flush_firewall(world: World, role: str) -> None:
    """Runs `nft flush ruleset`, as reloading Debian's firewall does. On the owner that may reset connections."""
    dead = [node for node in world.nodes if not node.process.running]
    unless(role == "dead" and not dead)
    node = dead[0] if role == "dead" else world.node(role)
    with world.history.excusing(lambda one: role == "owner" or node.name in (one.via, one.request.client)):
        node.run("nft", "flush ruleset").expect()
        time.sleep(2)


# Pauses.


def calm(world: World) -> None:
    time.sleep(max(0, world.history.calm_at() - time.monotonic()))


@operation(4)
def heal(world: World) -> None:
    """Ends all faults, the latest first."""
    while world.remedies:
        world.remedies.pop()()


@operation(3)
def settle(world: World) -> None:
    """Waits until nothing is changing or excused any more, so that the model allows only the current state."""
    calm(world)
    time.sleep(3)
    world.expect_status()
    if not world.can_call_from_vip():
        world.judge.report(Violation("a client failed", "the owner's connection from the VIP"))
