// EnvelopeTests: what is accepted, what is not and why, across duplication, reordering, restarts and damage.

import Testing

@testable import Gossip

private let first = repeated(1, 32)
private let second = repeated(2, 32)
private let members = [MemberID(0), MemberID(1), MemberID(2)]
private let naming = Naming(cluster: "c", members: ["a", "b", "c"])

private func envelope(_ me: Int, boot: UInt64, keys: [[UInt8]] = [first], naming: Naming = naming) -> Envelope {
    Envelope(naming, me: MemberID(me), memberCount: 3, boot: boot, keys: keys)
}

/// A datagram with other bytes in its header, signed again.
private func altered(_ datagram: [UInt8], _ changes: [Int: [UInt8]]) -> [UInt8] {
    var signed = Array(datagram.dropLast(16))
    for (offset, bytes) in changes { signed.replaceSubrange(offset..<offset + bytes.count, with: bytes) }
    return signed + HMAC(key: first).tag(signed).prefix(16)
}

/// Two members that know each other's boots, as after an exchange of hellos.
private func acquainted(bootA: UInt64 = 100, bootB: UInt64 = 200) -> (a: Envelope, b: Envelope) {
    var a = envelope(0, boot: bootA)
    var b = envelope(1, boot: bootB)
    a.learn(boots: [0, bootB])
    b.learn(boots: [bootA])
    return (a, b)
}

@Suite struct EnvelopeTests {
    @Test func carriesAPayloadOfEverySizeThatFits() {
        var (a, b) = acquainted()
        for size in [1, 2, 63, 64, 500, Envelope.payloadBytesMax] {
            let payload = (0..<size).map { UInt8(truncatingIfNeeded: $0) }
            let datagram = a.seal(payload, to: members[1])
            #expect(datagram.count <= 1200)
            #expect(b.open(datagram) == .message(from: members[0], boot: 100, payload: payload, fromFence: false))
        }
        #expect(DropReason.allCases.allSatisfy { b.drops($0) == 0 })
    }

    /// The layout is a promise between versions: this datagram was put together by hand, from the table in the header
    /// comment, and its authentication tag by another implementation (Python's hmac).
    @Test func layoutIsAsWritten() {
        var a = Envelope(
            naming, me: MemberID(0), memberCount: 3, boot: 100, keys: [first], sequenceStart: 7,
            knownBoots: [0, 200, 0])
        let expected =
            "54524941" + "01" + "00" + "01" + "45d14e8cd36e9ebf" + "0000000000000064" + "00000000000000c8"
            + "4000000000000007" + "6869" + "9edb2d020a171e1e9a647972e9abb5cb"
        #expect(hex(a.seal(Array("hi".utf8), to: members[1])) == expected)
    }

    @Test func namesSayWhoIsMeantWhateverTheNumbers() {
        var a = acquainted().a
        var b = envelope(2, boot: 200, naming: Naming(cluster: "c", members: ["a", "x", "b"]))
        b.learn(boots: [100])
        #expect(
            a.open(b.seal([1], to: members[0])) == .message(from: members[1], boot: 200, payload: [1], fromFence: false)
        )
        #expect(!a.countsAlike)
        #expect(
            b.open(a.seal([2], to: members[1])) == .message(from: members[0], boot: 100, payload: [2], fromFence: false)
        )
        #expect(a.open(b.seal([1], to: members[1])) == .dropped(.otherCluster))
    }

    @Test func aReleaseThatAddressesNodesByIndexIsRefused() {
        var (a, b) = acquainted()
        #expect(b.open(altered(a.seal([1], to: members[1]), [31: [0]])) == .dropped(.otherVersion))
    }

    // MARK: getting acquainted

    @Test func strangersGetAcquaintedWithoutActingOnAnything() {
        var a = envelope(0, boot: 100)
        var b = envelope(1, boot: 200)
        // a's first message can't name b's boot: b learns nothing from it but that it should say hello.
        #expect(b.open(a.seal([1], to: members[1])) == .hello(from: members[0], boot: 100))
        #expect(b.knownBoots == [0, 200, 0])
        #expect(a.open(b.hello(to: members[0], boot: 100)) == .introduced(from: members[1], boot: 200))
        #expect(
            b.open(a.seal([2], to: members[1])) == .message(from: members[0], boot: 100, payload: [2], fromFence: false)
        )
        #expect(
            a.open(b.seal([3], to: members[0])) == .message(from: members[1], boot: 200, payload: [3], fromFence: false)
        )
        #expect(a.knownBoots == [100, 200, 0] && b.knownBoots == [100, 200, 0])
    }

    @Test func bothSendingAtOnceEndsInMessagesNotInAStormOfHellos() {
        var sides = [envelope(0, boot: 100), envelope(1, boot: 200)]
        var inFlight: [(to: Int, datagram: [UInt8])] = [
            (1, sides[0].seal([1], to: members[1])), (0, sides[1].seal([2], to: members[0])),
        ]
        var hellos = 0
        while !inFlight.isEmpty {
            let (to, datagram) = inFlight.removeFirst()
            guard case .hello(let from, let boot) = sides[to].open(datagram) else { continue }
            hellos += 1
            #expect(hellos <= 2)
            inFlight.append((from.index, sides[to].hello(to: from, boot: boot)))
        }
        #expect(sides[0].knownBoots == [100, 200, 0] && sides[1].knownBoots == [100, 200, 0])
    }

    @Test func aRestartedReceiverTakesRecordedDatagramsForHellosOnly() {
        var (a, b) = acquainted()
        let recorded = (1...100).map { a.seal([UInt8($0)], to: members[1]) }
        for datagram in recorded { _ = b.open(datagram) }
        b = envelope(1, boot: 201)
        for datagram in recorded { #expect(b.open(datagram) == .hello(from: members[0], boot: 100)) }
        #expect(b.knownBoots == [0, 201, 0])
        // The hello that answers one of them brings both together again.
        #expect(a.open(b.hello(to: members[0], boot: 100)) == .introduced(from: members[1], boot: 201))
        let fresh = a.seal([9], to: members[1])
        #expect(b.open(fresh) == .message(from: members[0], boot: 100, payload: [9], fromFence: false))
        for datagram in recorded { #expect(b.open(datagram) == .hello(from: members[0], boot: 100)) }
    }

    @Test func aRestartedSenderCountsOnlyOnceItNamesOurBoot() {
        var (a, b) = acquainted()
        let beforeRestart = a.seal([1], to: members[1])
        a = envelope(0, boot: 101)
        // The higher boot alone moves nothing, until it also proves to be of b's present life.
        #expect(b.open(a.seal([2], to: members[1])) == .hello(from: members[0], boot: 101))
        #expect(b.knownBoots[0] == 100)
        #expect(b.open(beforeRestart) == .message(from: members[0], boot: 100, payload: [1], fromFence: false))
        #expect(a.open(b.hello(to: members[0], boot: 101)) == .introduced(from: members[1], boot: 200))
        #expect(
            b.open(a.seal([3], to: members[1])) == .message(from: members[0], boot: 101, payload: [3], fromFence: false)
        )
        #expect(b.knownBoots[0] == 101)
    }

    @Test func anEarlierLifeOfTheSenderIsOver() {
        var (old, b) = acquainted()
        let late = old.seal([1], to: members[1])
        var new = envelope(0, boot: 101)
        new.learn(boots: [0, 200])
        #expect(
            b.open(new.seal([2], to: members[1]))
                == .message(from: members[0], boot: 101, payload: [2], fromFence: false))
        #expect(b.open(late) == .dropped(.oldBoot))
        // Not even a hello, since answering the dead would help nobody.
        #expect(b.open(old.hello(to: members[1], boot: 0)) == .dropped(.oldBoot))
        #expect(b.drops(.oldBoot) == 2)
    }

    @Test("a node whose boot number went backwards continues with a higher one") func forgottenLife() {
        var (a, b) = acquainted()
        _ = b.open(a.seal([1], to: members[1]))
        // a comes back with an empty disk and a clock that is behind: b refuses it, and goes on naming the life that it knows.
        var behind = envelope(0, boot: 40)
        #expect(b.open(behind.seal([1], to: members[1])) == .dropped(.oldBoot))
        #expect(behind.namedBoot == 0)
        let recording = b.seal([2], to: members[0])
        #expect(behind.open(recording) == .hello(from: members[1], boot: 200))
        #expect(behind.namedBoot == 100)
        behind.raiseBoot(to: 101)
        #expect(b.open(behind.seal([3], to: members[1])) == .hello(from: members[0], boot: 101))
        #expect(behind.open(b.hello(to: members[0], boot: 101)) == .introduced(from: members[1], boot: 200))
        let received = b.open(behind.seal([4], to: members[1]))
        #expect(received == .message(from: members[0], boot: 101, payload: [4], fromFence: false))
        // What was recorded before opens no door.
        #expect(behind.open(recording) == .hello(from: members[1], boot: 200))
    }

    @Test("the earlier of two processes with one node id sees what members send to the later") func rivals() {
        var (a, b) = acquainted()
        _ = a.open(b.seal([1], to: members[0]))
        var later = envelope(0, boot: 150)
        _ = b.open(later.seal([1], to: members[1]))
        _ = later.open(b.hello(to: members[0], boot: 150))
        _ = b.open(later.seal([1], to: members[1]))
        #expect(a.open(b.seal([2], to: members[0])) == .elsewhere(boot: 150, payload: [2]))
        #expect(a.namedBoot == 0, "two that outdo each other would both be heard")
        a.raiseBoot(to: 151)
        #expect(
            b.open(a.seal([3], to: members[1])) == .message(from: members[0], boot: 151, payload: [3], fromFence: false)
        )
    }

    @Test func aHelloAnsweringARecordingChangesNothing() {
        // Somebody replays a's first life at a freshly started b; b's answer names that life, and a ignores the claim.
        var earlier = envelope(0, boot: 90)
        let recording = earlier.seal([1], to: members[1])
        var a = envelope(0, boot: 100)
        var b = envelope(1, boot: 200)
        #expect(b.open(recording) == .hello(from: members[0], boot: 90))
        #expect(a.open(b.hello(to: members[0], boot: 90)) == .hello(from: members[1], boot: 200))
        #expect(a.knownBoots == [100, 0, 0] && b.knownBoots == [0, 200, 0])
    }

    // MARK: replay

    @Test func theSameDatagramCountsOnce() {
        var (a, b) = acquainted()
        let datagram = a.seal([1], to: members[1])
        #expect(b.open(datagram) == .message(from: members[0], boot: 100, payload: [1], fromFence: false))
        for _ in 0..<3 { #expect(b.open(datagram) == .dropped(.replayed)) }
        #expect(b.drops(.replayed) == 3)
    }

    @Test func reorderedWithinTheWindowEachCountsOnce() {
        var (a, b) = acquainted()
        let datagrams = (0..<64).map { a.seal([UInt8($0)], to: members[1]) }
        for turn in 0..<2 {
            for position in 0..<64 {
                let index = position * 37 % 64
                let opened = b.open(datagrams[index])
                #expect((opened == .dropped(.replayed)) == (turn == 1), "turn \(turn), datagram \(index)")
            }
        }
        #expect(b.drops(.replayed) == 64 && b.drops(.tooLate) == 0)
    }

    @Test func behindTheWindowIsTooLateEvenIfNeverSeen() {
        var (a, b) = acquainted()
        let datagrams = (0..<200).map { a.seal([UInt8($0)], to: members[1]) }
        _ = b.open(datagrams[100])
        #expect(b.open(datagrams[36]) == .dropped(.tooLate))
        #expect(b.open(datagrams[37]) == .message(from: members[0], boot: 100, payload: [37], fromFence: false))
        // A jump by more than the window's width forgets nothing that matters.
        _ = b.open(datagrams[199])
        #expect(b.open(datagrams[100]) == .dropped(.tooLate))
        #expect(b.open(datagrams[136]) == .message(from: members[0], boot: 100, payload: [136], fromFence: false))
        #expect(b.open(datagrams[135]) == .dropped(.tooLate))
        #expect(b.drops(.tooLate) == 3)
    }

    @Test func aJumpOfExactlyTheWindowKeepsTheNewestApart() {
        for jump in [1, 2, 62, 63, 64, 65, 128] {
            var (a, b) = acquainted()
            let datagrams = (0...jump).map { _ in a.seal([1], to: members[1]) }
            _ = b.open(datagrams[0])
            _ = b.open(datagrams[jump])
            #expect(b.open(datagrams[jump]) == .dropped(.replayed), "jump \(jump)")
            #expect(b.open(datagrams[0]) == .dropped(jump < 64 ? .replayed : .tooLate), "jump \(jump)")
        }
    }

    /// A recording is refused by its header alone; only what could be fresh is worth hashing.
    @Test func staleDatagramsAreDroppedBeforeTheMACCheck() {
        var (a, b) = acquainted()
        func forged(_ datagram: [UInt8]) -> [UInt8] { datagram.dropLast() + [datagram[datagram.count - 1] ^ 1] }
        let early = a.seal([1], to: members[1])
        let datagrams = (0..<70).map { _ in a.seal([1], to: members[1]) }
        for datagram in datagrams { _ = b.open(datagram) }
        #expect(b.open(forged(early)) == .dropped(.tooLate))
        #expect(b.open(forged(datagrams[69])) == .dropped(.replayed))
        #expect(b.open(forged(a.seal([1], to: members[1]))) == .dropped(.badMAC))
        var earlier = envelope(0, boot: 99)
        #expect(b.open(forged(earlier.seal([1], to: members[1]))) == .dropped(.oldBoot))
        // A forged sequence far ahead moves nothing.
        #expect(
            b.open(a.seal([2], to: members[1])) == .message(from: members[0], boot: 100, payload: [2], fromFence: false)
        )
    }

    @Test func eachSenderHasAWindowOfItsOwn() {
        var (a, b) = acquainted()
        var c = envelope(2, boot: 300)
        c.learn(boots: [0, 200])
        let early = c.seal([1], to: members[1])
        for _ in 0..<100 { _ = b.open(a.seal([1], to: members[1])) }
        #expect(b.open(early) == .message(from: members[2], boot: 300, payload: [1], fromFence: false))
    }

    // MARK: the fence

    @Test func theFenceSharesTheBootButNotTheWindow() {
        var (a, b) = acquainted()
        var fence = Envelope(
            naming, me: members[0], memberCount: 3, boot: 100, keys: [first],
            sequenceStart: Envelope.fenceSequenceBit | 5000, knownBoots: a.knownBoots)
        let before = a.seal([1], to: members[1])
        let release = fence.seal([2], to: members[1])
        #expect(b.open(release) == .message(from: members[0], boot: 100, payload: [2], fromFence: true))
        // The top bit would have left every sequence of the main process behind.
        #expect(b.open(before) == .message(from: members[0], boot: 100, payload: [1], fromFence: false))
        #expect(b.open(release) == .dropped(.replayed))
        // The fence says it several times, to be heard: each is a datagram of its own.
        #expect(
            b.open(fence.seal([2], to: members[1]))
                == .message(from: members[0], boot: 100, payload: [2], fromFence: true))
        // A second fence of the same boot starts above the first.
        var next = Envelope(
            naming, me: members[0], memberCount: 3, boot: 100, keys: [first],
            sequenceStart: Envelope.fenceSequenceBit | 9000, knownBoots: a.knownBoots)
        #expect(
            b.open(next.seal([3], to: members[1]))
                == .message(from: members[0], boot: 100, payload: [3], fromFence: true))
    }

    @Test func theFenceLearnsNewBootsFromItsMainProcess() {
        var (a, b) = acquainted()
        var fence = Envelope(
            naming, me: members[0], memberCount: 3, boot: 100, keys: [first],
            sequenceStart: Envelope.fenceSequenceBit | 1, knownBoots: a.knownBoots)
        b = envelope(1, boot: 201)
        #expect(b.open(fence.seal([1], to: members[1])) == .hello(from: members[0], boot: 100))
        #expect(a.open(b.hello(to: members[0], boot: 100)) == .introduced(from: members[1], boot: 201))
        fence.learn(boots: a.knownBoots)
        #expect(
            b.open(fence.seal([2], to: members[1]))
                == .message(from: members[0], boot: 100, payload: [2], fromFence: true))
        // Boots only grow.
        fence.learn(boots: [0, 200, 0])
        #expect(fence.knownBoots == [100, 201, 0])
    }

    // MARK: keys

    @Test func keysRotateWithoutAGap() {
        // Old cluster: first. Step 1: both know both, still signing with first. Step 2: second signs.
        var a = envelope(0, boot: 100, keys: [second, first])
        var b = envelope(1, boot: 200, keys: [first, second])
        a.learn(boots: [0, 200, 300])
        b.learn(boots: [100, 0, 300])
        #expect(
            b.open(a.seal([1], to: members[1])) == .message(from: members[0], boot: 100, payload: [1], fromFence: false)
        )
        #expect(
            a.open(b.seal([2], to: members[0])) == .message(from: members[1], boot: 200, payload: [2], fromFence: false)
        )
        var onlyFirst = envelope(2, boot: 300, keys: [first])
        onlyFirst.learn(boots: [100, 200])
        #expect(onlyFirst.open(a.seal([1], to: members[2])) == .dropped(.badMAC))
        #expect(
            onlyFirst.open(b.seal([1], to: members[2]))
                == .message(from: members[1], boot: 200, payload: [1], fromFence: false))
        #expect(
            b.open(onlyFirst.seal([4], to: members[1]))
                == .message(from: members[2], boot: 300, payload: [4], fromFence: false))
    }

    /// While both run: the sequences and boots that are known stay known.
    @Test func keysChangeInPlace() {
        var (a, b) = acquainted()
        let recorded = a.seal([1], to: members[1])
        _ = b.open(recorded)
        #expect(b.key(of: members[0]) == 0 && b.key(of: members[2]) == nil)
        b.use(keys: [first, second])
        #expect(b.key(of: members[0]) == nil)
        #expect(b.open(recorded) == .dropped(.replayed))
        a.use(keys: [second, first])
        #expect(
            b.open(a.seal([2], to: members[1])) == .message(from: members[0], boot: 100, payload: [2], fromFence: false)
        )
        #expect(b.key(of: members[0]) == 1)
        b.use(keys: [second])
        #expect(
            a.open(b.seal([3], to: members[0])) == .message(from: members[1], boot: 200, payload: [3], fromFence: false)
        )
        #expect(a.key(of: members[1]) == 0)
        a.use(keys: [first])
        #expect(b.open(a.seal([4], to: members[1])) == .dropped(.badMAC))
        #expect(b.key(of: members[0]) == nil)
    }

    // MARK: refused

    @Test func everyReasonIsProvokedAndCounted() {
        var (a, b) = acquainted()
        let good = a.seal([1, 2, 3], to: members[1])
        func changed(_ index: Int, _ byte: UInt8) -> [UInt8] {
            var datagram = good
            datagram[index] = byte
            return datagram
        }
        var provoked: [DropReason: [UInt8]] = [
            .tooShort: Array(good.prefix(54)),
            .tooLong: good + repeated(0, 1201 - good.count),
            .badMagic: changed(3, UInt8(ascii: "B")),
            .otherVersion: changed(4, 2),
            .fromOurselves: b.seal([1], to: members[0]),
            .notForMe: a.seal([1], to: members[2]),
        ]
        var otherCluster = envelope(0, boot: 100, naming: Naming(cluster: "d", members: naming.members))
        otherCluster.learn(boots: [0, 200])
        provoked[.otherCluster] = otherCluster.seal([1], to: members[1])
        var earlier = envelope(0, boot: 99)
        earlier.learn(boots: [0, 200])
        provoked[.oldBoot] = earlier.seal([1], to: members[1])
        let late = a.seal([1], to: members[1])
        for _ in 0..<64 { #expect(b.open(a.seal([1], to: members[1])) != .dropped(.badMAC)) }
        provoked[.tooLate] = late
        let last = a.seal([1], to: members[1])
        _ = b.open(last)
        provoked[.replayed] = last
        // One that nobody has seen yet: what was seen isn't hashed.
        let fresh = a.seal([1], to: members[1])
        provoked[.badMAC] = fresh.dropLast() + [fresh[fresh.count - 1] ^ 1]
        for reason in DropReason.allCases where reason != .unknownSender {
            guard let datagram = provoked[reason] else {
                Issue.record("\(reason) is not provoked")
                continue
            }
            #expect(b.drops(reason) == 0, "\(reason)")
            #expect(b.open(datagram) == .dropped(reason))
            #expect(b.drops(reason) == 1, "\(reason)")
        }
    }

    @Test func nobodyHasBootZero() {
        var (a, b) = acquainted()
        let datagram = altered(a.seal([1], to: members[1]), [15: repeated(0, 8)])
        var fresh = envelope(1, boot: 200)
        #expect(fresh.open(datagram) == .dropped(.oldBoot))
        #expect(b.open(datagram) == .dropped(.oldBoot))
    }

    @Test func noFlippedBitGetsThrough() {
        var (a, b) = acquainted()
        let good = a.seal(Array("payload".utf8), to: members[1])
        let untouched = b
        for index in good.indices {
            for bit in 0..<8 {
                var datagram = good
                datagram[index] ^= 1 << UInt8(bit)
                guard case .dropped = b.open(datagram) else {
                    Issue.record("byte \(index), bit \(bit) was accepted")
                    continue
                }
            }
        }
        // None of them used up the sequence either.
        #expect(b.knownBoots == untouched.knownBoots)
        #expect(b.open(good) == .message(from: members[0], boot: 100, payload: Array("payload".utf8), fromFence: false))
    }

    @Test func noCutOrPaddedDatagramGetsThrough() {
        var (a, b) = acquainted()
        let good = a.seal(repeated(5, 100), to: members[1])
        for length in 0..<good.count {
            #expect(b.open(Array(good.prefix(length))) == .dropped(length < 55 ? .tooShort : .badMAC), "\(length)")
        }
        for more in 1...100 { #expect(b.open(good + repeated(0, more)) == .dropped(.badMAC), "\(more)") }
        #expect(b.open(good) != .dropped(.replayed))
    }

    @Test func noiseNeitherTrapsNorGetsThrough() {
        var b = envelope(1, boot: 200)
        var state: UInt64 = 42
        for turn in 0..<2000 {
            var noise: [UInt8] = []
            for _ in 0..<(turn % 130) {
                state = state &* 6_364_136_223_846_793_005 &+ 1
                noise.append(UInt8(truncatingIfNeeded: state >> 33))
            }
            // Half of them get past the magic and the version.
            if turn % 2 == 0 { noise.replaceSubrange(..<min(5, noise.count), with: [0x54, 0x52, 0x49, 0x41, 1]) }
            guard case .dropped = b.open(noise) else {
                Issue.record("turn \(turn) was accepted")
                continue
            }
        }
    }
}
