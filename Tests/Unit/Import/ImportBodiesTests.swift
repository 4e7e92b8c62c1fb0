// ImportBodiesTests: haproxy's lines about request bodies and about the values of response headers.

import Testing

@testable import NodeConfiguration
@testable import NodeImport
@testable import Proxy

@Suite struct ImportBodiesTests: ImportSuite {
    private func settings(_ line: String) throws -> BackendSettings {
        try load(convert(backend("\(line)\n  server a 10.0.0.21:80"))).backends[0].settings
    }

    @Test func bufferingAndLimitsBecomeKeysOfTheBackend() throws {
        #expect(try settings("option http-buffer-request").keptBodies.bufferedBytesMax == 16 << 10)
        #expect(try settings("http-request wait-for-body time 1s").keptBodies.bufferedBytesMax == 16 << 10)
        let limited = try settings("http-request deny deny_status 413 if { req.body_size gt 1000 }")
        #expect(limited.limits.requestBodyBytesMax == 1_000 && limited.requestRules.isEmpty)
    }

    @Test(arguments: [
        ("http-request wait-for-body time 1s if METH_POST", "bufferBody"),
        ("http-response replace-value Cache-Control ^public$ private", "replaceResponseHeaders"),
        (
            #"http-response replace-header Location ^http://10.0.0.21/(.*)$ https://%[hdr(host)]/\1"#,
            "replaceResponseHeaders"
        ),
    ])
    func anUnconvertedLineNamesItsKey(line: String, key: String) throws {
        let result = try convert(backend("\(line)\n  server a 10.0.0.21:80"))
        let note = try outcome(result, String(line.prefix(20)))
        #expect("\(note)".contains(key))
    }

    @Test func aReplacementCoversTheWholeValue() throws {
        let rules = try settings(#"http-response replace-header Set-Cookie (id=.*) \1;Secure"#).requestRules
        let replacement = try #require(rules.first?.replacements.first)
        #expect(replacement.pattern.text == "^.*?(?:(id=.*)).*$" && replacement.text.description == "{1};Secure")
    }
}
