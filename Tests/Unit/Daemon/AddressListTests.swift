// AddressListTests: lists are read as people download them.

import Foundation
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import Proxy

@Suite("Address lists") struct AddressListTests {
    private let folder = Scratch()

    private func read(_ bytes: some Sequence<UInt8>) throws -> AddressSet {
        let name = UUID().uuidString
        folder.write(name, Array(bytes))
        return try AddressFile.read(folder.file(name))
    }

    private func load() throws -> Configuration {
        try Example.least.with(frontend: "rules: [{ fromFile: \"list\", answer: 403 }]").placed(in: folder).load()
    }

    private func listed(_ set: AddressSet, _ hosts: String...) -> [Bool] {
        hosts.compactMap { SocketAddress(address: $0, port: 0) }.map(set.contains)
    }

    @Test(arguments: [
        "192.0.2.0/24\n2001:db8::/32\n", "\u{feff}192.0.2.0/24\r\n\r\n2001:DB8::/32", "192.0.2.0/24\r2001:db8::/32\r",
        "; DROP\n192.0.2.0/24 ; SBL1\n  # 10.0.0.0/8\n2001:db8::/32#x\n// end",
        "\"192.0.2.0/24\",DE\n2001:db8::/32\t7\n", "192.0.2.0/24 - a scanner\n2001:db8::/32\u{a0}\n",
        "2001:db8::1\n192.0.2.7\n192.0.2.9/24\n2001:db8::/32\n::ffff:192.0.2.0/120\n2001:db8:5::/80\n",
    ]) func forms(text: String) throws {
        var wide: [UInt8] = [0xff, 0xfe]
        for unit in text.utf16 { wide += [UInt8(unit & 255), UInt8(unit >> 8)] }
        for bytes in [Array(text.utf8), wide] {
            let set = try read(bytes)
            #expect(set.count == 2)
            #expect(listed(set, "192.0.2.0", "192.0.2.255", "2001:db8:ffff::1") == [true, true, true])
            #expect(
                listed(set, "192.0.1.255", "192.0.3.0", "2001:db9::", "c000:200::") == [false, false, false, false])
        }
    }

    @Test(arguments: [
        ("192.0.2.300", "has 192.0.2.300,"), ("192.0.2.0/33", "has 192.0.2.0/33,"), ("192.0.2.0/", "has 192.0.2.0/,"),
        ("010.0.0.1", "has 010.0.0.1,"), ("192.0.2.1-9", "has 192.0.2.1-"), ("192.0.2.7:80", "has 192.0.2.7:80"),
        ("192.0.2.9 - 192.0.2.1", "has several"), ("192.0.2.1-::2", "has several"),
        ("10.0.0.0 255.0.255.0", "has several"),
        ("192.0.2.1;192.0.2.2", "has several"), ("192.0.2.0 bis 192.0.2.255", "has several"),
        ("192.0.2.0 0.0.0.255", "has several"), ("192.0.2.0 netmask 0xffffff00", "has several"),
        ("192.0.2.0 with subnet mask 255.255.255.0", "has several"), ("192.0.2.0/24 10.0.0.0/8", "has several"),
        ("192.0.2.0,24", "has a number"), ("192.0.2.0 256", "has a number"), ("192.0.2.1 - 99", "has a number"),
        ("<!DOCTYPE html>", "is HTML"), (#"{"error":"slow down"}"#, "is JSON"), (#"{"cidr":"192.0.2.0/2"#, "is JSON"),
        (#"{"type":"metadata","records":1500}"#, "announces more"), (#"{"type":"metadata"}"#, "announces more"),
        (#"{"type":"metadata","records":2}\#n{"cidr":"192.0.2.0/24"}"#, "announces more"),
        ("root:secret:19000", "isn't an address"),
    ]) func badLines(line: String, cause: String) {
        let problem = #expect(throws: AddressFile.LoadError.self) { try read("# list\r\n10.0.0.1\r\n\(line)\r\n".utf8) }
        #expect(problem?.text.contains(": line 3 \(cause)") == true, "\(problem?.text ?? "")")
        #expect(problem?.text.contains("secret") == false)
        #expect(problem?.text.contains(": expected ") == false, "`triad restart` would take it for an unknown setting")
    }

    @Test(arguments: [
        "192.0.2.0-192.0.2.255", "192.0.2.0 \u{2013} 192.0.2.255", "192.0.2.0 -192.0.2.255 scanners",
        "192.0.2.0 TO 192.0.2.255",
        "192.0.2.0\t192.0.2.255\t24", "192.0.2.0 255.255.255.0", "192.0.2.0 netmask 255.255.255.0",
        "192.0.2.0/255.255.255.0",
        "192.0.2.0 /24", "192.0.2.0 / 24", "192.0.2.0 prefix 24",
        #"{"cidr":"192.0.2.0\/24","sblid":"SBL1"}\#n{"type": "metadata", "records": 1, "terms": "https://example.com/"}"#,
    ]) func otherSpellingsOfANetwork(text: String) throws {
        let networks = try read(text.utf8).networks(isIPv6: false, notIn: .empty)
        #expect(networks.map(\.description) == ["192.0.2.0/24"])
    }

    @Test func aRangeCoversExactlyItsAddresses() throws {
        for (first, last) in [(0, 0), (1, 2), (3, 600), (255, 256), (256, 767), (700, 1_022)] {
            for host in [{ "10.0.\($0 >> 8).\($0 & 255)" }, { "2001:db8::\(String($0, radix: 16))" }]
                as [(Int) -> String]
            {
                let set = try read("\(host(first))-\(host(last))".utf8)
                #expect((0..<1_024).filter { listed(set, host($0)) == [true] } == Array(first...last))
            }
        }
        let wide = try read("::1-ffff::\n0.0.0.0-255.255.255.255".utf8)
        #expect(
            listed(wide, "::", "::1", "8000::", "ffff::", "ffff::1", "9.9.9.9") == [
                false, true, true, true, false, true,
            ])
    }

    @Test func otherColumnsAreIgnored() throws {
        let text = "192.0.2.0\t24\n192.0.2.7\t3\n192.0.2.9,2026-01-01,seen by 198.51.100.1\n192.0.2.11 - a scanner"
        #expect(try read(text.utf8).networks(isIPv6: false, notIn: .empty).map(\.prefix) == [32, 32, 32, 32])
    }

    @Test func aStartWithoutACopyRefusesADamagedList() throws {
        let file = Example.least.with(frontend: "rules: [{ fromFile: \"list\", answer: 403 }]").placed(in: folder)
        func start() throws -> AddressFile {
            var reader = ConfigurationReader(file: file.file, for: .start) { file.environment[$0] }
            return try reader.read(Array(file.text.utf8)).get().source.addressFiles[0]
        }
        folder.write("list", "192.0.2.0/24")
        #expect(try start().problem == nil)
        for line in ["192.0.2.0,24", "192.0.2.0 bis 192.0.2.255", "192.0.2.1;192.0.2.2", "<html>", ""] {
            folder.write("list", line)
            #expect(throws: (any Error).self) { try start() }
        }
    }

    @Test func contentIsSharedAndIsNoPartOfTheDigest() throws {
        folder.write("list", "192.0.2.7\n")
        let (first, second) = (try load(), try load())
        #expect(first.source.addressFiles[0].list.set === second.source.addressFiles[0].list.set)
        folder.write("list", "192.0.2.7\n192.0.2.9\n")
        #expect(try load().digest == first.digest)
        #expect(try load().source.addressFiles[0].list.set.count == 2)
    }
}
