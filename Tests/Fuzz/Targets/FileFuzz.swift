// FileFuzz: the files that a configuration refers to: keys, tokens, passwords, users, error pages and certificates.
// Each must be accepted, or rejected with a printable error.

import Gossip
import Synchronization

@testable import NodeAlerts
@testable import NodeConfiguration
@testable import NodeSupport
@testable import Proxy

enum FileFuzz {
    static func run(_ input: [UInt8]) throws {
        var reader = ConfigurationReader(file: "/triad.json5", disk: Disk(layer: SameFiles(input))) { _ in nil }
        if case .failure(let problems) = reader.read(configuration) {
            try require(!problems.all.isEmpty, "refused without a reason")
            for problem in problems.all { try isPlain(problem.description) }
        }
        try certificates(input)
        let text = String(decoding: input, as: UTF8.self)
        for provider in [DNSProviderName.cloudflare, .rfc2136, .lexicon("ovh"), nil] {
            let (credentials, errors) = DNSCredentials.parse(text, for: provider)
            for error in errors { try isPlain(error) }
            _ = credentials.redacting(String(text.prefix(200)))
        }
        _ = AlertURL("json://\(text.prefix(200))")?.redacting(String(text.suffix(200)))
        let saved = SavedAlerts([1] + input)
        try require(SavedAlerts(saved.bytes) == saved, "saved alerts change when they are written")
        let record = SurvivorRecord([1] + input)
        try require(SurvivorRecord(record.bytes) == record, "a survivor's record changes when it is written")
    }

    private static let configuration = Array(
        """
        {
          cluster: "web",
          nodes: [{ id: "n1", address: "10.0.0.11" }, { id: "n2", address: "10.0.0.12" }, { id: "n3", address: "10.0.0.13" }],
          vip: { address: "10.0.0.100/32", interface: "eth0" },
          gossip: { keyFile: "gossip.key" },
          status: { tokenFile: "admin.token", user: "ops", passwordFile: "ops.password" },
          alerts: { urlsFile: "alerts.txt" },
          frontends: [{ name: "http", port: 80, backend: "api", errorPages: { "503": "503.html", "502": "502.json" },
            rules: [{ users: "users" }] }],
          backends: [{
            name: "api", servers: [{ id: "a", address: "10.0.0.21:80" }],
            check: { type: "redis", passwordFile: "redis.password" },
          }],
        }
        """.utf8)

    private static func certificates(_ input: [UInt8]) throws {
        try TLSLibrary.require()
        do {
            let certificates = try PEMFile("file.pem", bytes: input).certificates()
            for certificate in certificates {
                _ = (certificate.issuer, certificate.renewalID, certificate.validFrom, certificate.validUntil)
                let names = CertificateNames([(certificate.names, .rsa)], defaults: [])
                for name in certificate.names where !name.contains(":") && !name.hasPrefix("*") {
                    try require(names.choice(for: name) != nil, "no certificate is selected for \(name)")
                }
                let text = Array(PEMText.write(certificate.bytes, "CERTIFICATE").utf8)
                let again = try PEMFile("again.pem", bytes: text).certificates()
                try require(again.map(\.fingerprint) == [certificate.fingerprint], "a round trip changes the digest")
            }
            let certificate = try TLSCertificate("file.pem", pem: input)
            for now in [0, certificate.validFrom, certificate.validUntil, .max / 2] {
                _ = certificate.concern(now: now)
            }
            try require(
                try TLSCertificate("again.pem", pem: Array(certificate.pem.utf8)) == certificate,
                "a round trip changes the certificate")
        } catch let error as TLSError {
            try isPlain(error.description)
        }
    }

    private static func isPlain(_ text: String) throws {
        try require(
            !text.isEmpty && text.utf8.allSatisfy { $0 >= 32 && $0 != 127 },
            "a message with control characters: \(text)")
    }
}

/// A file system in which every file returns the same bytes in one read. Writes are ignored.
private final class SameFiles: FileLayer {
    private let content: [UInt8]
    private let isAtEnd = Atomic(false)

    init(_ content: [UInt8]) { self.content = content }

    func open(_ path: String, _ mode: Disk.Mode) throws(FileFault) -> Int32 {
        isAtEnd.store(false, ordering: .relaxed)
        return 0
    }

    func read(_ descriptor: Int32, _ count: Int) throws(FileFault) -> [UInt8] {
        isAtEnd.exchange(true, ordering: .relaxed) ? [] : content
    }

    func close(_ descriptor: Int32) {}
    func write(_ descriptor: Int32, _ bytes: ArraySlice<UInt8>, at offset: Int) throws(FileFault) -> Int { bytes.count }
    func truncate(_ descriptor: Int32, _ length: Int) throws(FileFault) {}
    func length(_ descriptor: Int32) throws(FileFault) -> Int { content.count }
    func reserve(_ descriptor: Int32, _ bytes: Int) throws(FileFault) {}
    func sync(_ descriptor: Int32) throws(FileFault) {}
    func syncDirectory(_ path: String) throws(FileFault) {}
    func rename(_ from: String, to: String) throws(FileFault) {}
    func exchange(_ from: String, with to: String) throws(FileFault) {}
    func remove(_ path: String) throws(FileFault) {}
    func makeDirectory(_ path: String) throws(FileFault) {}
    func lock(_ descriptor: Int32) throws(FileFault) {}
    func unlock(_ descriptor: Int32) {}
}
