"""The harness detects two owners, and its faults do what they say."""

import socket

import pytest

from harness import VIP, Ownership, wait


def add(host, vip):
    host.ip(f"address add {vip} dev eth0" + (" nodad" if ":" in vip else ""))


def datagram_socket(host):
    with host.entered():
        end = socket.socket(type=socket.SOCK_DGRAM)
    end.bind(("", 9))
    end.settimeout(60)
    return end


@pytest.fixture
def hosts(cluster):
    return cluster.add_nodes(2)


@pytest.mark.parametrize("vip", [VIP, "fd80::100"])
def test_the_record_follows_a_move_and_detects_two_owners(cluster, hosts, vip):
    first, second = hosts
    with Ownership(cluster, vip) as record:
        with pytest.raises(AssertionError, match="no host has answered"):
            record.check()
        add(first, vip)
        assert record.owner() is first
        first.ip(f"address delete {vip}/{128 if ':' in vip else 32} dev eth0")
        add(second, vip)
        assert record.owner(besides=first) is second and record.history() == [first, second]
        record.without_gate = True
        record.check()
        add(first, vip)
        wait("two owners", lambda: record.owners() == {first, second})
        with pytest.raises(AssertionError, match="two hosts answered"):
            record.check()


def test_an_address_that_does_not_answer_counts_only_without_the_gate(cluster, hosts):
    first, second = hosts
    second.run("nft", "table arp mute { chain out { type filter hook output priority 0; policy drop; }; }").expect()
    with Ownership(cluster) as record:
        add(first, VIP)
        second.ip(f"address add {VIP}/32 dev eth0", f"address delete {VIP}/32 dev eth0")
        assert record.owner() is first
        record.check()
        cluster.config["vip"]["fencing"] = "wait"
        with pytest.raises(AssertionError, match=r"two hosts had the address .*('n1', 'n2'|'n2', 'n1')"):
            record.check()


def test_a_cut_drops_the_chosen_directions_until_it_is_healed(cluster, hosts):
    first, second = hosts
    with datagram_socket(first) as one, datagram_socket(second) as other:

        def exchange(text):
            one.sendto(text, (second.address, 9))
            other.sendto(text, (first.address, 9))

        exchange(b"before")
        assert (one.recv(9), other.recv(9)) == (b"before", b"before")
        cluster.cut([first], [second], one_way=True)
        exchange(b"one way")
        assert one.recv(9) == b"one way"
        cluster.isolate(first)
        exchange(b"isolated")
        cluster.heal()
        exchange(b"healed")
        assert (one.recv(9), other.recv(9)) == (b"healed", b"healed")


def test_a_frozen_owner_is_replaced(cluster, ownership):
    cluster.start_api()
    cluster.start()
    frozen = ownership.owner()
    frozen.freeze()
    ownership.owner(besides=frozen)
    assert not frozen.status()
    frozen.thaw()
    cluster.wait_until_healthy()
    frozen.kill()
    assert not frozen.pids()
