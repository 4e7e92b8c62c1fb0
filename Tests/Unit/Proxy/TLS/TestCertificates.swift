// TestCertificates: certificates that `openssl` makes when the first test asks for them, and folders for files that tests write.

import Foundation
import Testing

@testable import Proxy

/// Files in a folder of their own, removed with it.
final class ScratchFiles {
    let folder = FileManager.default.temporaryDirectory.appending(path: "triad-\(UUID().uuidString)")

    init() throws { try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true) }

    deinit { try? FileManager.default.removeItem(at: folder) }

    func path(_ name: String) -> String { folder.appending(path: name).path }

    func read(_ name: String) throws -> String { try String(contentsOfFile: path(name), encoding: .utf8) }

    /// - Returns: its path.
    func write(_ name: String, _ text: String) throws -> String {
        try text.write(toFile: path(name), atomically: true, encoding: .utf8)
        return path(name)
    }

    /// Runs a shell script in the folder: its status and output.
    @discardableResult func run(_ script: String) throws -> (status: Int32, output: String) {
        let process = Process()
        process.executableURL = URL(filePath: "/bin/sh")
        process.arguments = ["-c", script]
        process.currentDirectoryURL = folder
        let pipe = Pipe()
        (process.standardOutput, process.standardError) = (pipe, pipe)
        process.standardInput = FileHandle.nullDevice
        try process.run()
        let output = String(decoding: pipe.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        return (process.terminationStatus, output)
    }
}

/// All are issued by `authority`, except that of `stranger`, and are valid for 30 days.
struct TestCertificates: Sendable {
    /// `shop.example`, `*.wild.example` and 127.0.0.1.
    let shop: TLSCertificate
    /// The same names.
    let shopRSA: TLSCertificate
    /// `blog.example`
    let blog: TLSCertificate
    /// A client.
    let alice: TLSCertificate
    let authority: CABundle
    let stranger: CABundle
    /// The files that they were read from and others, by name.
    let texts: [String: String]

    private static let made = Result { try TestCertificates() }

    static func shared() throws -> TestCertificates { try made.get() }

    private static let script = """
        set -e
        make() { # NAME SUBJECT KIND OPTIONS...
            name=$1 subject=$2 kind=$3; shift 3
            if [ $kind = rsa ]; then key="-newkey rsa:2048"; else key="-newkey ec -pkeyopt ec_paramgen_curve:P-256"; fi
            openssl req -x509 -nodes $key -keyout $name.key -out $name.pem -subj "$subject" -days 30 "$@"
        }
        signed="-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
        names="-addext subjectAltName=DNS:Shop.example,DNS:*.wild.example,IP:127.0.0.1"
        make ca "/CN=Test authority" ec
        make stranger "/CN=Another authority" ec
        make shop "/CN=shop" ec $signed $names
        make shop-rsa "/CN=shop" rsa $signed $names
        make blog "/CN=blog" ec $signed -addext subjectAltName=DNS:blog.example
        make alice "/O=Example/CN=alice" ec $signed
        make public "/CN=public" ec $signed -addext subjectAltName=DNS:public.example \\
            -addext "authorityInfoAccess=caIssuers;URI:http://ca.example/ca.der" -addext certificatePolicies=2.23.140.1.2.1
        openssl pkey -in shop.key -aes256 -passout pass:secret -out locked.key
        openssl ecparam -name prime256v1 -genkey -out old-style.key
        openssl req -x509 -key old-style.key -out old-style.pem -subj /CN=old -days 30
        """

    private init() throws {
        let files = try ScratchFiles()
        let made = try files.run(Self.script)
        try #require(made.status == 0, "openssl made no certificates: \(made.output)")
        func load(_ name: String) throws -> TLSCertificate {
            try TLSCertificate(file: files.path("\(name).pem"), keyFile: files.path("\(name).key"))
        }
        shop = try load("shop")
        shopRSA = try load("shop-rsa")
        blog = try load("blog")
        alice = try load("alice")
        authority = try CABundle(file: files.path("ca.pem"))
        stranger = try CABundle(file: files.path("stranger.pem"))
        var texts: [String: String] = [:]
        for name in try FileManager.default.contentsOfDirectory(atPath: files.folder.path) {
            texts[name] = try files.read(name)
        }
        self.texts = texts
    }

    /// Files with these contents: `shop.pem`, or `shop.pem+shop.key` for one after the other.
    func text(_ names: String) throws -> String {
        try names.split(separator: "+").map { try #require(texts[String($0)]) }.joined()
    }
}
