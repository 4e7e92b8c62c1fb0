// TLSFuzz: Triad's own ClientHello parser, which extracts the server name without OpenSSL.

@testable import Proxy

/// A name or final result from a prefix must match that of the whole input.
enum HelloFuzz {
    static func run(_ input: [UInt8]) throws {
        let whole = ClientHello(input.span)
        if let needed = whole.neededBytes {
            try require(needed > input.count, "has \(input.count) bytes, but waits for \(needed)")
        }
        var division = Division(input)
        var seen = 0
        while seen < input.count {
            seen = min(input.count, seen + division.next(40))
            let bytes = Array(input[..<seen])
            let part = ClientHello(bytes.span)
            if part.hasName { try require(name(part) == name(whole), "another name after \(seen) bytes") }
            guard part.neededBytes == nil else { continue }
            let h2 = Array("h2".utf8)
            return try require(
                whole.neededBytes == nil && name(part) == name(whole) && part.offers(h2.span) == whole.offers(h2.span),
                "another result after \(seen) bytes than in one piece")
        }
    }

    private static func name(_ hello: ClientHello) -> [UInt8] {
        hello.withName { name in name.indices.map { name[$0] } }
    }
}
