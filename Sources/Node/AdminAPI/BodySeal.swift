// BodySeal: encrypts the bodies of one request that `TokenProof` authorizes, and of its response. Pure.
//
//     request      one `SealedBytes`; none for a GET
//     response     records, each `SealedBytes` of `recordBytes`, except that the last is shorter, and may be empty
//
// The key is derived from the token and the challenge. A node seals one record at a time as it sends them, so a response of many
// megabytes neither delays the heartbeats nor is copied for each reader. A record opens only at its position, with the response's
// status, and for the request that caused it.

import Gossip
import Proxy

package struct BodySeal: Sendable, Equatable {
    /// A node that can seal says so with this field beside its challenge, and it marks each sealed response.
    package static let field = (name: "Triad-Seal", value: "1")
    package static var fieldLine: String { "\(field.name): \(field.value)" }
    package static let recordBytes = 64 << 10
    static let mediaType = "application/octet-stream"

    private let key: [UInt8]
    /// The tag of the request's proof, which covers the sealed request.
    var requestTag = ""

    init(token: String, challenge: String) {
        key = HMAC(key: Array(token.utf8)).tag(Array("triad admin key 1\n\(challenge)".utf8))
    }

    func seal(request body: [UInt8]) -> [UInt8]? { SealedBytes.seal(body, key: key, context: Array("request".utf8)) }

    func open(request body: [UInt8]) -> [UInt8]? {
        SealedBytes.open(body, key: key, context: Array("request".utf8))
    }

    /// The number of records for a response of this many bytes.
    package static func records(for bytes: Int) -> Int { bytes / recordBytes +| 1 }

    static func sealedLength(of bytes: Int) -> Int { bytes +| records(for: bytes) *| SealedBytes.overheadBytes }

    package func record(_ index: Int, of body: [UInt8], status: Int) -> [UInt8]? {
        let part = body.dropFirst(index *| Self.recordBytes).prefix(Self.recordBytes)
        return SealedBytes.seal(Array(part), key: key, context: context(index, status))
    }

    /// nil if the response was altered or cut off.
    func open(response sealed: [UInt8], status: Int) -> [UInt8]? {
        let length = Self.recordBytes +| SealedBytes.overheadBytes
        var body: [UInt8] = []
        for index in 0...sealed.count / length {
            let record = Array(sealed.dropFirst(index *| length).prefix(length))
            guard let part = SealedBytes.open(record, key: key, context: context(index, status)) else { return nil }
            body.append(contentsOf: part)
        }
        return body
    }

    private func context(_ index: Int, _ status: Int) -> [UInt8] {
        Array("response \(requestTag) \(status) \(index)".utf8)
    }
}
