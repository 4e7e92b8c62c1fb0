"""The random test's own logic: its seeds repeat, its invariants can fail, and its shrinker keeps a failure."""

import pytest

from chaos.history import History
from chaos.invariants import Judge
from chaos.model import FAILED, Request, candidates
from chaos.operations import OPERATIONS, generate, parse
from chaos.sequences import SEQUENCES
from chaos.shrink import shrink

STEPS = [str(number) for number in range(40)]


def test_a_seed_decides_the_operations_and_they_can_be_replayed():
    assert generate(7, 40) == generate(7, 40) != generate(8, 40)
    assert parse(", ".join(generate(7, 40))) == generate(7, 40)
    assert {step.split()[0] for seed in range(20) for step in generate(seed, 40)} == set(OPERATIONS)


def test_ci_uses_every_operation():
    assert {step.split()[0] for sequence in SEQUENCES.values() for step in parse(sequence)} == set(OPERATIONS)


@pytest.mark.parametrize("text", ["explode", "ban far", "drain c", "heal now"])
def test_a_wrong_operation_is_refused(text):
    with pytest.raises(ValueError, match=text.split()[0]):
        parse(f"heal, {text}")


@pytest.mark.parametrize("cause", [[], ["0"], ["39"], ["3", "4"], ["5", "21", "38"]])
def test_shrinking_leaves_only_the_cause(cause):
    tried = []
    assert shrink(STEPS, lambda steps: tried.append(tuple(steps)) or set(cause) <= set(steps), lambda: True) == cause
    assert len(tried) == len(set(tried)) <= 40


def test_shrinking_keeps_a_failure_that_does_not_repeat():
    assert shrink(STEPS, lambda _: False, lambda: True) == STEPS


@pytest.mark.parametrize("runs", range(8))
def test_shrinking_ends_in_time_with_a_sequence_that_failed(runs):
    tried = []
    short = shrink(STEPS, lambda steps: tried.append(steps) or {"5", "9"} <= set(steps), lambda: len(tried) < runs)
    assert len(tried) == runs and short in [STEPS, *tried] and {"5", "9"} <= set(short)


def play(history, request, outcome):
    exchange = history.begin(request)
    if outcome[0] in "ab":
        history.arrive(exchange.number, outcome[0])
    history.end(exchange, outcome)


def verdict(history):
    judge = Judge(history)
    judge.review()
    return [violation.invariant for violation in judge.violations]


def test_a_guard_holds_after_its_delay_whatever_is_excused():
    history = History(set())
    history.excuse(lambda _: True)
    with history.toggling("banned far by tool", delay=0):
        play(history, Request("far", "tcp"), "a")
    assert verdict(history) == []
    play(history, Request("far", "tcp"), "a")
    assert verdict(history) == ["a request reached a server that it must not reach", "a client got a wrong response"]


def test_a_failure_needs_an_excuse_for_its_time_and_its_kind():
    history = History(set())
    with history.excusing(lambda exchange: exchange.request.service == "db", delay=0):
        play(history, Request("far", "db"), FAILED)
        assert verdict(history) == []
        play(history, Request("far", "tcp"), FAILED)
        assert verdict(history) == ["a client failed"]
    play(history, Request("far", "db"), FAILED)
    assert verdict(history) == ["a client failed"]


def test_an_excuse_ends_at_its_limit_even_if_the_cluster_has_not_recovered():
    history = History(set())
    with history.excusing(lambda _: True, limit=0):
        play(history, Request("far", "db"), FAILED)
    assert verdict(history) == ["a client failed"]


def test_a_failing_server_excuses_only_requests_that_may_use_it():
    facts = {"docker", "named a", "drained a"}
    sites = {site: candidates(Request("far", "http", f"{site}.test"), facts) for site in ("shop", "blog", "box", "release")}
    assert sites == {"shop": {"b"}, "blog": {"a"}, "box": set(), "release": set()}
    assert candidates(Request("far", "tcp", server="a"), facts) == {"a"}


@pytest.mark.parametrize(("writes", "violations"), [("aab", []), ("aba", ["two writers"])])
def test_only_an_unusable_writer_is_replaced(writes, violations):
    history = History(set())
    with history.toggling("down a"):
        for server in writes:
            play(history, Request("far", "db"), server)
    assert verdict(history) == violations
