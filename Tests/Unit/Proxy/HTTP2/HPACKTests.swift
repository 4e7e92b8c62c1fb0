// HPACKTests: the examples of RFC 7541 (appendix C), and what its decoder must refuse.

import Testing

@testable import Proxy

@Suite("HPACK") struct HPACKTests {
    private let shared = HTTP2Shared(headBytesMax: 16 << 10)

    /// Decodes blocks one after the other, as a connection does: each as `name: value` lines.
    private func decode(_ blocks: [String], tableBytes: Int? = nil) throws(HTTP2Fault) -> [String] {
        var decoder = HeaderDecoder(shared.state.pointee.tables)
        defer { decoder.free() }
        var texts: [String] = []
        for (index, block) in blocks.enumerated() {
            var bytes = hex(block)
            if index == 0, let tableBytes {
                // A new size stands before the first field (6.3).
                bytes = [0x3f, UInt8((tableBytes - 31) & 0x7f | 0x80), UInt8((tableBytes - 31) >> 7)] + bytes
            }
            var list = shared.state.pointee.list
            list.clear()
            try decoder.decode(bytes.span, into: &list)
            texts.append(
                (0..<list.count).map { position in
                    let field = list[position]
                    let text = list.read { all in (Int(field.start)..<Int(field.end)).map { all[$0] } }
                    let name = String(decoding: text.prefix(field.name.count), as: UTF8.self)
                    return "\(name): \(String(decoding: text.dropFirst(field.name.count), as: UTF8.self))"
                }.joined(separator: "\n"))
        }
        return texts
    }

    private static let requests = [
        ":method: GET\n:scheme: http\n:path: /\n:authority: www.example.com",
        ":method: GET\n:scheme: http\n:path: /\n:authority: www.example.com\ncache-control: no-cache",
        ":method: GET\n:scheme: https\n:path: /index.html\n:authority: www.example.com\ncustom-key: custom-value",
    ]

    @Test func requestsWithPlainTexts() throws {
        let blocks = [
            "828684410f7777772e6578616d706c652e636f6d", "828684be58086e6f2d6361636865",
            "828785bf400a637573746f6d2d6b65790c637573746f6d2d76616c7565",
        ]
        #expect(try decode(blocks) == Self.requests)
    }

    @Test func requestsWithCodedTexts() throws {
        let blocks = [
            "828684418cf1e3c2e5f23a6ba0ab90f4ff", "828684be5886a8eb10649cbf",
            "828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf",
        ]
        #expect(try decode(blocks) == Self.requests)
    }

    /// The table has 256 bytes, so that entries leave it.
    @Test func responsesThatOutgrowTheTable() throws {
        func response(_ status: Int, _ second: Int) -> String {
            """
            :status: \(status)
            cache-control: private
            date: Mon, 21 Oct 2013 20:13:\(second) GMT
            location: https://www.example.com
            """
        }
        let cookie = "foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1"
        let expected = [
            response(302, 21), response(307, 21), response(200, 22) + "\ncontent-encoding: gzip\nset-cookie: \(cookie)",
        ]
        let plain = [
            "4803333032580770726976617465611d4d6f6e2c203231204f637420323031332032303a31333a323120474d546e"
                + "1768747470733a2f2f7777772e6578616d706c652e636f6d",
            "4803333037c1c0bf",
            "88c1611d4d6f6e2c203231204f637420323031332032303a31333a323220474d54c05a04677a69707738666f6f3d"
                + "4153444a4b48514b425a584f5157454f50495541585157454f49553b206d61782d6167653d333630303b2076657273696f6e3d31",
        ]
        let coded = [
            "488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f0b97c8e9ae82ae43d3",
            "4883640effc1c0bf",
            "88c16196d07abe941054d444a8200595040b8166e084a62d1bffc05a839bd9ab77ad94e7821dd7f2e6c7b335dfdfcd5b3960"
                + "d5af27087f3672c1ab270fb5291f9587316065c003ed4ee5b1063d5007",
        ]
        #expect(try decode(plain, tableBytes: 256) == expected)
        #expect(try decode(coded, tableBytes: 256) == expected)
    }

    @Test(arguments: [
        ("80", "number 0 (6.1)"),
        ("be", "a number that nothing has (2.3.3)"),
        ("ffffffffff0f", "a number without end (5.1)"),
        ("823f20", "a new size behind a field (4.2)"),
        ("3fe21f", "a larger table than allowed (6.3)"),
        ("0005616263", "a text that is cut (5.2)"),
        ("008161ff", "padding of eight bits (5.2)"),
        ("00811c81", "padding that isn't all ones (5.2)"),
        ("0084ffffffff", "the code for the end within a text (5.2)"),
        ("00", "nothing behind a field's first byte"),
    ])
    func brokenBlocks(_ block: String, _ what: String) {
        #expect(throws: HTTP2Fault.headerCode, "\(what)") { try decode([block]) }
    }

    /// A byte that names a long entry again and again must not cost memory or time without end.
    @Test func bombsAreRefused() {
        let value = String(repeating: "61", count: 4_000)
        let block = "4001787fa11e" + value + String(repeating: "be", count: 1_000)
        #expect(throws: HTTP2Fault.headBytes) { try decode([block]) }
    }

    /// What is encoded is decoded again by the same rules; numbers of all lengths.
    @Test func headsGoThereAndBack() throws {
        for count in [1, 126, 127, 128, 16_000] {
            let value = String(repeating: "v", count: count)
            let text = Array(
                "HTTP/1.1 418 Tea\r\nContent-Type: a/b\r\nX-Own:  \(value) \r\nconnection: close\r\n\r\n".utf8)
            var encoder = HeaderEncoder(shared.state.pointee.tables, shared.store, ByteQueue())
            let head = encoder.response(text.span)
            #expect(head?.count == text.count && head?.status == 418)
            let block = encoder.block.bytes.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
            #expect(try decode([block]) == [":status: 418\ncontent-type: a/b\nx-own: \(value)"])
        }
    }
}

func hex(_ text: String) -> [UInt8] {
    let digits = text.compactMap(\.hexDigitValue)
    return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
}
