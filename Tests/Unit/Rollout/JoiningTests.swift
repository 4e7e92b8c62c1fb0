// JoiningTests: the parts of `triad init` and `triad join`: codes, what is agreed about them, the first file, and how nodes come into a list.
// Three machines that become a cluster, and those who listen to it, are in Tests/System/test_joining.py.

import Glibc
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeConfiguration
@testable import NodeRollout
@testable import NodeSupport

@Suite struct JoiningTests {
    private static let key = [UInt8](repeating: 7, count: 32)
    private static let node = SocketAddress(address: "10.0.0.11", port: 8084)

    private func code(to text: String = "10.0.0.11:8084") throws -> JoinCode {
        JoinCode(to: try #require(SocketAddress(text)), usesTLS: true, key: Self.key)
    }

    // MARK: Codes

    @Test(arguments: ["10.0.0.11:8084", "[2001:db8::1]:443"]) func aCodeSaysWhatItWasMadeOf(address: String) throws {
        let code = try code(to: address)
        #expect(JoinCode(code.text) == code && JoinCode(" \(code.text)\n") == code)
        #expect(code.text.first == "t" && code.text.allSatisfy { $0.isLetter || $0.isNumber || "-_".contains($0) })
        #expect(JoinCode.secret(of: code.id, key: Self.key) == code.secret)
        let now = System.wallMilliseconds()
        #expect(!JoinCode.hasExpired(code.id, wallMs: now) && JoinCode.hasExpired(code.id, wallMs: now + 3_601_000))
    }

    @Test func aMistypedCodeIsNone() throws {
        let text = try code().text
        for index in text.indices {
            var wrong = text
            wrong.replaceSubrange(index...index, with: text[index] == "A" ? "B" : "A")
            #expect(JoinCode(wrong) == nil, "\(wrong)")
        }
        for length in 0..<text.count { #expect(JoinCode(String(text.prefix(length))) == nil) }
    }

    @Test func twoMachinesMayUseACodeAndRepeatIt() throws {
        let nodes = [NodeList.Machine(id: "n1", address: "10.0.0.11")]
        var admissions = Admissions()
        #expect(admissions.admit("10.0.0.12", by: 1, beside: nodes) == "n2")
        #expect(admissions.admit("10.0.0.13", by: 1, beside: nodes) == "n3")
        #expect(admissions.admit("10.0.0.14", by: 1, beside: nodes) == nil)
        #expect(admissions.admit("10.0.0.12", by: 1, beside: nodes) == "n2")
        // With another code: a machine that was installed anew, and one more.
        #expect(admissions.admit("10.0.0.11", by: 2, beside: nodes) == "n1")
        #expect(admissions.admit("10.0.0.14", by: 2, beside: nodes) == "n4")
        #expect(Admissions(admissions.bytes) == admissions)
        for code in 3..<200 { _ = admissions.admit("10.1.0.\(code)", by: UInt64(code), beside: nodes) }
        #expect(Admissions(admissions.bytes) == admissions && admissions.bytes.count < 4_096)
    }

    // MARK: Messages

    @Test func messagesArriveAsTheyWere() {
        let (key, newcomer) = (Self.key, Newcomer(id: "n2", address: "10.0.0.12", interface: "\"ens3\""))
        for message in [
            JoinMessage.hello(code: 5, key: key, proof: key), .request(key: key, sealed: [1]), .presence(sealed: [2]),
        ] {
            #expect(JoinMessage(message.bytes) == message)
        }
        #expect(JoinMessage([]) == nil && JoinMessage([1, 9]) == nil)
        #expect(JoinRequest(JoinRequest(address: "a").bytes) == JoinRequest(address: "a"))
        let presence = Presence(newcomer, ticket: 3)
        #expect(Presence(presence.bytes) == presence)
        #expect(Presence(Array(presence.bytes.dropLast())) == presence, "an older version sends no witness flag")
        let witness = Presence(Newcomer(id: "n3", address: "10.7.0.5", isWitness: true), ticket: 3)
        #expect(Presence(witness.bytes) == witness)
        #expect(Presence(Presence(Newcomer(id: "n2", address: "\", x: \""), ticket: 0).bytes) == nil)
        var admission = Admission()
        (admission.node, admission.waits, admission.file.text) = ("n2", true, [1, 2])
        admission.file.others = CarriedFiles([CarriedFile(path: "gossip.key", mode: 0o600, bytes: [3])])
        #expect(Admission(Array(admission.bytes.dropLast(3))) == nil)
        #expect(Admission(admission.bytes) == admission)
        for answer in [PresenceResponse.belongs(admission.file), .waits(ticket: 7, problem: "why")] {
            #expect(PresenceResponse(answer.bytes) == answer)
        }
    }

    @Test func aProofIsForOneSideAndItsKeys() {
        let (secret, keys) = ([UInt8](repeating: 1, count: 16), [Self.key, Self.key])
        let proof = JoinSide.node.proof(secret, code: 1, keys: keys)
        #expect(proof != JoinSide.machine.proof(secret, code: 1, keys: keys))
        #expect(proof != JoinSide.node.proof(secret, code: 2, keys: keys))
        #expect(proof != JoinSide.node.proof(secret, code: 1, keys: [Self.key]))
    }

    @Test func aNewcomerIsPresentOnlyWithTheLatestTicket() {
        var newcomers = Newcomers()
        let (newcomer, now) = (Newcomer(id: "n2", address: "10.0.0.12"), Instant(nanoseconds: 0))
        #expect(newcomers.record(Presence(newcomer, ticket: 0), nextTicket: 7, now: now) == 7)
        #expect(newcomers.present(now: now).isEmpty)
        #expect(newcomers.record(Presence(newcomer, ticket: 7), nextTicket: 8, now: now) == 8)
        #expect(newcomers.present(now: now) == [newcomer])
        let later = now.advanced(by: .seconds(10))
        #expect(newcomers.record(Presence(newcomer, ticket: 7), nextTicket: 9, now: later) == 8, "a replay")
        #expect(newcomers.present(now: later).isEmpty)
    }

    // MARK: Files

    @Test func thePackagesExampleNeverChanges() {
        let hash = History.hash(Array(FirstFile.packaged.utf8))
        #expect(hash == "a6e7f21984760e148562a860325c0f6248ca7cf5c838b2f05f09affa383ddab9", "dpkg would ask about it")
    }

    @Test func theFirstFileIsRight() throws {
        var file = FirstFile(
            nodes: (1...3).map { Newcomer(id: "n\($0)", address: "192.0.2.1\($0)") }, vip: "192.0.2.100/32",
            interface: "eth0", servers: ["192.0.2.21:8080", "192.0.2.22:8080"])
        for servers in [file.servers, [], nil] {
            file.servers = servers
            let environment = ["TRIAD_GOSSIP_KEY": Examples.key, "TRIAD_TOKEN": "a-test-token-of-some-length"]
            let configuration = try Example(text: file.text, environment: environment).load()
            #expect(configuration.warnings.isEmpty && configuration.advice.isEmpty)
            #expect(configuration.nodes.map(\.id) == ["n1", "n2", "n3"])
            #expect(configuration.backends.first?.servers.count == servers?.count)
            #expect(configuration.backends.allSatisfy(configuration.isAdaptive))
        }
    }

    @Test(arguments: [["192.0.2.21:8080"], nil] as [[String]?])
    func theFirstFileOffersToServeWithoutAQuorum(servers: [String]?) throws {
        let file = FirstFile(
            nodes: (1...3).map { Newcomer(id: "n\($0)", address: "192.0.2.1\($0)") }, vip: "192.0.2.100/32",
            interface: "eth0", servers: servers)
        let lines = file.text.split(separator: "\n").map(String.init)
        let offers = lines.filter { $0.contains("withoutQuorum: \"serve\"") }
        #expect(offers.map { $0.trimmed.hasPrefix("// ") } == [true])
        let enabled = lines.map { offers.contains($0) ? $0.replacing("// ", with: "") : $0 }
        _ = try Example(text: enabled.joined(separator: "\n"), environment: Examples.secrets).load()
    }

    @Test(
        arguments: [
            ("{ nodes: [{ A }] }", "{ nodes: [{ A }, { B }, { C }] }"),
            ("{ nodes: [{ A },] }", "{ nodes: [{ A }, { B }, { C },] }"),
            ("{\n  nodes: [\n    { A },\n  ],\n}", "{\n  nodes: [\n    { A },\n    { B },\n    { C },\n  ],\n}"),
            ("{\n  nodes: [\n    { A }\n  ],\n}", "{\n  nodes: [\n    { A },\n    { B },\n    { C }\n  ],\n}"),
            (
                "{\n  x: [1], // nodes: []\n  nodes: [\n    { A }, // rack ]\n  ],\n}",
                "{\n  x: [1], // nodes: []\n  nodes: [\n    { A }, // rack ]\n    { B },\n    { C },\n  ],\n}"
            ),
            (
                "{ nodes: [\n  { A } // rack\n] }",
                "{ nodes: [\n  { A }, // rack\n  { B },\n  { C }\n] }"
            ),
        ]) func nodesComeInAsOneWritesThem(before: String, after: String)
    {
        func text(_ pattern: String) -> String {
            let entries = ["A": 1, "B": 2, "C": 3].map { ($0, "id: \"n\($1)\", address: \"10.0.0.\($1)\"") }
            return entries.reduce(pattern) { $0.replacing("{ \($1.0) }", with: "{ \($1.1) }") }
        }
        let others = [2, 3].map { Newcomer(id: "n\($0)", address: "10.0.0.\($0)") }
        #expect(NodeList.text(text(before), with: others) == text(after))
    }

    @Test(arguments: ["", "leadership: {},", "leadership: {\n // no\n },", "leadership: { withoutQuorum: 'stop' }"])
    func aPairGetsItsKey(leadership: String) throws {
        let second = Newcomer(id: "n2", address: "10.0.0.2")
        let before = "{ nodes: [{ id: 'n1', address: '10.0.0.1' }], \(leadership) }"
        let text = try #require(NodeList.text(before, with: [second], makesPair: true))
        #expect(JSONValue(JSON5.parse(Array(text.utf8)).value)["leadership"]["withoutQuorum"].text == "serve")
        #expect(NodeList.nodes(in: NodeList.text(text, without: ["n1"]) ?? "").map(\.id) == ["n2"])
    }

    @Test func waitingMachinesMakeAnOddNumberOrAPair() {
        func added(_ waiting: Int, to nodes: Int, makesPair: Bool = false) -> Int {
            let newcomers = (0..<waiting).map { Newcomer(id: "m\($0)", address: "10.0.1.\($0)", makesPair: makesPair) }
            return Newcomers.addable(newcomers, to: nodes).count
        }
        #expect(
            [added(1, to: 1), added(2, to: 1), added(3, to: 1), added(2, to: 7), added(0, to: 2)] == [0, 2, 2, 0, 0])
        #expect([added(1, to: 1, makesPair: true), added(1, to: 3, makesPair: true)] == [1, 0])
        #expect([added(1, to: 2), added(2, to: 2), added(3, to: 2)] == [1, 1, 3])
    }

    @Test func aListThatCannotBeFoundIsLeftAlone() {
        #expect(NodeList.text("{ nodes: 3 }", with: [Newcomer(id: "n2", address: "10.0.0.12")]) == nil)
        #expect(NodeList.text("[", with: []) == nil)
    }

    @Test func aFolderIsTakenOnlyWhereNobodyHasWritten() throws {
        let scratch = Scratch()
        let folder = NodeFolder(scratch.file("new"))
        #expect(folder.node == nil)
        try folder.requireFree()
        try folder.keep(CarriedFiles([CarriedFile(path: "gossip.key", mode: 0o600, bytes: [65])]))
        #expect(folder.secret("gossip.key") == "A" && folder.secret("admin.token").utf8.count == 45)
        // Whoever was interrupted does it again.
        try folder.requireFree()
        let newcomer = Newcomer(id: "n2", address: "10.0.0.12", interface: "\"ens3\"")
        try folder.write([1], node: "n2", newcomer: newcomer)
        #expect(folder.node == "n2" && folder.newcomer == newcomer)
        #expect(throws: ChangeError.self) { try folder.requireFree() }
        // Its file can't be written: it goes on waiting.
        #expect(unlink(folder.file) == 0 && mkdir(folder.file, 0o700) == 0)
        #expect(throws: DiskError.self) { try folder.write([2], node: "n2", newcomer: nil) }
        #expect(folder.newcomer == newcomer && rmdir(folder.file) == 0)
        try folder.write([2], node: "n2", newcomer: nil)
        #expect(folder.newcomer == nil)
        let other = Scratch()
        for example in [FirstFile.example, FirstFile.packaged] {
            other.write("triad.json5", example)
            try NodeFolder(other.path).requireFree()
        }
        other.write("triad.json5", Array((FirstFile.example + "// mine\n").utf8))
        #expect(throws: ChangeError.self) { try NodeFolder(other.path).requireFree() }
    }

    // MARK: Addresses

    @Test func theNetworkTellsInterfaceAndAddress() throws {
        func place(_ interface: String, _ address: String, _ prefix: Int) throws -> MachineAddresses.Entry {
            .init(interface: interface, address: try #require(SocketAddress(address: address, port: 0)), prefix: prefix)
        }
        let vip = try #require(SocketAddress(address: "10.0.0.100", port: 0))
        let far = try #require(SocketAddress(address: "10.9.0.1", port: 0))
        let (lan, other) = (try place("eth0", "10.0.0.11", 24), try place("eth1", "192.168.0.11", 24))
        let one = MachineAddresses([other, lan, try place("eth0", "10.0.0.100", 24)])
        let two = MachineAddresses([lan, try place("eth0", "10.0.0.12", 24)])
        func found(_ machine: MachineAddresses, _ vip: SocketAddress, _ interface: String?, _ own: String?) throws
            -> String
        {
            let place = try machine.placement(for: vip, interface: interface, own: own)
            return "\(place.interface) \(place.address)"
        }
        #expect(try found(one, vip, nil, nil) == "eth0 10.0.0.11")
        #expect(try found(one, vip, nil, "192.168.0.11") == "eth0 192.168.0.11")
        #expect(try found(one, far, "eth1", nil) == "eth1 192.168.0.11")
        #expect(try found(two, vip, nil, "10.0.0.12") == "eth0 10.0.0.12")
        #expect(throws: ChangeError.self) { try found(one, far, nil, nil) }
        #expect(throws: ChangeError.self) { try found(one, vip, nil, "10.0.0.12") }
        #expect(throws: ChangeError.self) { try found(two, vip, nil, nil) }
        for interface in [nil, "eth0"] {
            let error = #expect(throws: ChangeError.self) {
                try found(MachineAddresses([lan]), lan.address, interface, nil)
            }
            #expect(error?.description.contains("this machine's own address") == true)
        }
    }
}
