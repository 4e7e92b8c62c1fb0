// ImportCompressionTests: haproxy's `compression` lines become `compress`.

import Testing

@testable import NodeConfiguration
@testable import NodeImport
@testable import Proxy

@Suite struct ImportCompressionTests: ImportSuite {
    private func site(defaults: String = "", frontend: String = "", second: String = "") -> String {
        """
        defaults
          mode http
          \(defaults)
        frontend web
          bind :80
          \(frontend)
          use_backend b if { path_beg /b/ }
          default_backend a
        backend a
          server a 10.0.1.1:80 check
        backend b
          \(second)
          server b 10.0.1.2:80 check
        """
    }

    @Test func algorithmsAndTypes() throws {
        let result = try convert(
            site(defaults: "compression algo gzip deflate", frontend: "compression type text/ Application/JSON a;b"))
        let settings = try #require(try load(result).frontends[0].settings.compression)
        #expect(settings.encodings == [.gzip] && settings.types == ["text/*", "application/json"])
        #expect(try fate(result, "compression algo") == "differs")
        #expect(try fate(result, "compression … a;b") == "lost")
    }

    @Test func withoutTypesEverythingIsCompressed() throws {
        let result = try convert(site(frontend: "compression algo gzip"))
        #expect(try load(result).frontends[0].settings.compression?.types == ["*"])
    }

    @Test func oneBackendDoesNotDecideForTheOthers() throws {
        let result = try convert(site(second: "compression algo gzip"))
        #expect(try load(result).frontends[0].settings.compression == nil)
        #expect(try load(result).backends.map { $0.settings.compression == .inherited } == [true, false])
        #expect(try fate(result, "compression algo") == "converted")
    }
}
