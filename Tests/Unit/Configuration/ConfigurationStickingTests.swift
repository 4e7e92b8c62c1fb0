// ConfigurationStickingTests: the cookie that keeps clients with their servers: read, applied, agreed upon.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationStickingTests {
    private func keyed(_ keys: [String] = [Examples.key]) -> Example {
        Example(text: Examples.least, environment: ["TRIAD_GOSSIP_KEY": keys.joined(separator: "\n")])
    }

    private func cookie(_ text: String, keys: [String] = [Examples.key]) throws -> StickCookie? {
        try keyed(keys).with(backend: text).settings().backends[0].stickCookie
    }

    @Test func reachesTheDataPlane() throws {
        #expect(try cookie("") == nil)
        let plain = try #require(try cookie("stickCookie: \"srv\""))
        #expect((plain.name, plain.isSecure, plain.keys.count) == ("srv", false, 1))
        #expect(try cookie("stickCookie: { name: \"srv\" }") == plain)
        let secure = try #require(try cookie("stickCookie: { name: \"__Host-srv\", secure: true }"))
        #expect((secure.name, secure.isSecure) == ("__Host-srv", true))
    }

    @Test func cookiesAreMadeWithWhatComesFromTheGossipKeys() throws {
        let second = Base64.encode([UInt8](repeating: 200, count: 32))
        let keys = try #require(try cookie("stickCookie: \"srv\"", keys: [Examples.key, second])).keys
        #expect(keys.count == 2 && keys[0] != keys[1])
        #expect(try cookie("stickCookie: \"srv\"", keys: [second, Examples.key])?.keys == keys.reversed())
        // Not the key itself, and by Python's hmac.
        let gossip = [UInt8](0..<32)
        #expect(keys[0] != StickKey(secret: gossip))
        let derived = HMAC(key: gossip).tag(Array("triad stickCookie 1".utf8))
        #expect(keys[0] == StickKey(secret: derived))
        #expect(derived.prefix(4) == [0xf6, 0x1a, 0xee, 0x65])
    }

    @Test func nodesMustAgreeAndAReloadSaysWhatChanged() throws {
        let variants = [
            "", "stickCookie: \"a\"", "stickCookie: \"b\"", "stickCookie: { name: \"a\", secure: true }",
        ]
        let loaded = try variants.map { try keyed().with(backend: $0).load() }
        #expect(Set(loaded.map(\.digest)).count == variants.count)
        for other in loaded.dropFirst() { #expect(loaded[0].changes(to: other) == "backend api: changed stickCookie") }
        // Keys are no part of the file.
        let second = Base64.encode([UInt8](repeating: 200, count: 32))
        #expect(try keyed([second]).with(backend: variants[1]).load().digest == loaded[1].digest)
    }
}
