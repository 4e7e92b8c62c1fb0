// TLSLibraryTests: OpenSSL found at run time, without it, and our prototypes beside its own headers.

import Foundation
import Testing

@testable import Proxy

@Suite struct TLSLibraryTests {
    @Test func found() {
        #expect(TLSLibrary.problem == nil)
        #expect(TLSLibrary.version?.hasPrefix("OpenSSL 3.") == true)
    }

    @Test func missing() {
        let problem = TLSLibrary.find([("libssl.so.0", "libcrypto.so.3")])?.description ?? ""
        #expect(problem.hasPrefix("TLS needs OpenSSL 3 or 4, which can't be loaded (libssl.so.0: cannot open shared"))
        #expect(problem.hasSuffix(SystemPackages.command(installing: "openssl")))
    }

    @Test func adviceNamesTheInstalledPackageManager() throws {
        let files = try ScratchFiles()
        let directory = files.folder.path
        #expect(SystemPackages.command(installing: "openssl", in: directory) == "install the package openssl")
        _ = try files.run("touch dnf && chmod +x dnf")
        #expect(SystemPackages.command(installing: "openssl", in: directory) == "dnf install openssl")
    }

    /// A library that lacks a function isn't used at all.
    @Test func incomplete() {
        #expect(
            TLSLibrary.find([("libcrypto.so.3", "libcrypto.so.3")])?.description.contains("has no TLS_server_method")
                == true)
        #expect(TLSLibrary.version != nil)
    }

    private static let source = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent().appending(
            path: "Sources/COpenSSL/include"
        ).path

    private static let canCompile =
        ["/usr/bin/gcc", "/usr/include/openssl/ssl.h"].allSatisfy(FileManager.default.fileExists)

    /// Two declarations of one function that differ don't compile.
    @Test(.enabled(if: canCompile, "needs gcc and libssl-dev")) func prototypes() throws {
        let files = try ScratchFiles()
        let headers = ["cms", "err", "hmac", "param_build", "pem", "pkcs12", "rand", "ssl", "x509v3"].map {
            "#include <openssl/\($0).h>\n"
        }
        .joined()
        _ = try files.write(
            "same.c",
            """
            #include "COpenSSL.h"
            // Triad only counts ciphers, so it declares their stack without its element type.
            #define stack_st_SSL_CIPHER stack_st
            \(headers)
            #define SAME(name, value) _Static_assert((name) == (value), #name);
            OPENSSL_CONSTANTS(SAME)
            """)
        let compile = "gcc -std=gnu11 -Wall -Wextra -Werror -fsyntax-only"
        let same = try files.run("\(compile) -I'\(Self.source)' same.c")
        #expect(same.status == 0, "\(same.output)")

        // It would tell.
        let header = try String(contentsOfFile: "\(Self.source)/COpenSSL.h", encoding: .utf8)
        _ = try files.write(
            "COpenSSL.h",
            header.replacing("(SSL *ssl, void *bytes, int length)", with: "(SSL *ssl, void *bytes, long length)")
                .replacing("C(SSL_ERROR_SSL, 1)", with: "C(SSL_ERROR_SSL, 2)"))
        let other = try files.run("\(compile) -I. same.c")
        #expect(other.output.contains("conflicting types for") && other.output.contains("SSL_read"))
        #expect(other.output.contains("SSL_ERROR_SSL"))
    }
}
