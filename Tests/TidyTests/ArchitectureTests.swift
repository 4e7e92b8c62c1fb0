// ArchitectureTests: keeps the daemon a small loop with components whose state is private.

import Testing

@Suite struct ArchitectureTests {
    /// A top-level type, found by the formatter's indentation.
    private struct Declaration {
        let name: String
        let isComponent: Bool
        var properties: [Substring] = []
    }

    private static let daemon = SourceTree.files.filter { $0.module == "NodeDaemon" }
    private static let types = daemon.flatMap { declarations(in: $0.text) }
    private static let components = types.filter(\.isComponent)

    private static func declarations(in text: String) -> [Declaration] {
        let type = /(?:\w+ )*(?:class|struct|enum|protocol|extension) (\w+)/
        let stored = /\ {4}(?:@\w+ )?(?:\w*private(?:\(set\))? )?(?:let|var) [^{=]*(?:=.*|\{ didSet.*)?/
        var found: [Declaration] = []
        for line in text.replacing("{\n        didSet", with: "{ didSet").split(separator: "\n") {
            if line.first != " ", let name = line.prefixMatch(of: type)?.1 {
                found.append(Declaration(name: String(name), isComponent: line.hasSuffix(": Component {")))
            } else if !found.isEmpty, line.wholeMatch(of: stored) != nil {
                found[found.count - 1].properties.append(line)
            }
        }
        return found
    }

    @Test func storedPropertiesAreToldFromComputedOnes() {
        let lines = [
            "final class A: Component {", "    let a: Int", "    @Output private var b = 1", "    var c: Int { a }",
            "    static let d = 1", "    var e: Int {", "        didSet {}", "    }", "}",
        ]
        #expect(Self.declarations(in: lines.joined(separator: "\n")).map(\.properties.count) == [3])
        #expect(Self.components.contains { $0.name == "Bans" })
    }

    @Test func typesAreSmall() {
        #expect(Self.types.filter { $0.properties.count > Rules.storedPropertiesMax }.map(\.name) == [])
    }

    @Test func componentsHavePrivateStateAndNoReferenceToEachOther() {
        let forbidden = Set(Self.components.map(\.name) + ["Component", "ControlLoop", "Outputs"])
        for property in Self.components.flatMap(\.properties) {
            #expect(property.contains(" private "))
            #expect(!Scanner.tokens(of: String(property)).contains { forbidden.contains($0.text) }, "\(property)")
        }
    }

    @Test func everyComponentRunsAndHasUnitTests() throws {
        let listed = Set(try #require(Self.daemon.first { $0.stem == "Components" }).tokens.map(\.text))
        let tested = Set(SourceTree.files.filter { $0.module == "DaemonTests" }.flatMap(\.tokens).map(\.text))
        #expect(Self.components.map(\.name).filter { !listed.contains($0) || !tested.contains("\($0)Tests") } == [])
    }

    @Test func theLoopHasNoExtension() { #expect(Self.types.count { $0.name == "ControlLoop" } == 1) }

    @Test func threadsStartOnlyInTheListedFiles() {
        let starters = SourceTree.files.filter { file in
            file.path.hasPrefix("Sources/")
                && zip(file.tokens, file.tokens.dropFirst()).contains {
                    $0.text == "BackgroundThread" && $1.text == "("
                }
        }
        #expect(Set(starters.map { String($0.stem) }) == Rules.threadFiles)
    }
}
