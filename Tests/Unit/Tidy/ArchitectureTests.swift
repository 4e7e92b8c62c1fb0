// ArchitectureTests: keeps types small, and the daemon a small loop with components whose state is private.

import Testing

@Suite struct ArchitectureTests {
    /// A top-level type, found by the formatter's indentation.
    private struct Declaration {
        let name: String
        let isComponent: Bool
        /// The tokens of each stored property's first line.
        var properties: [[String]] = []
    }

    private static let daemon = SourceTree.files.filter { $0.module == "NodeDaemon" }
    private static let types = daemon.flatMap { declarations(in: $0.lines) }
    private static let components = types.filter(\.isComponent)

    private static func declarations(in lines: [Substring]) -> [Declaration] {
        let kinds = [
            "class", "struct", "enum", "protocol", "extension", "let", "var", "func", "init", "case", "static",
        ]
        var found: [Declaration] = []
        for (line, next) in zip(lines, lines.dropFirst()) where !line.utf8.starts(with: "     ".utf8) {
            let words = Scanner.tokens(of: String(line)).map(\.text)
            guard let index = words.firstIndex(where: kinds.contains), index + 1 < words.count else { continue }
            if line.first != " " {
                found.append(Declaration(name: words[index + 1], isComponent: line.hasSuffix(": Component {")))
            } else if ["let", "var"].contains(words[index]) {
                let isObserved = words.contains("didSet") || next.hasPrefix("        didSet")
                let isComputed = words.first { $0 == "=" || $0 == "{" } == "{" && !isObserved
                if !isComputed { found[found.count - 1].properties.append(words) }
            }
        }
        return found
    }

    @Test func storedPropertiesAreToldFromComputedOnes() {
        let lines: [Substring] = [
            "final class A: Component {", "    let a: Int", "    @Output private var b = 1", "    var c: Int { a }",
            "    static let d = 1", "    var e: Int {", "        didSet {}", "    }", "}",
        ]
        #expect(Self.declarations(in: lines).map(\.properties.count) == [3])
        #expect(Self.components.contains { $0.name == "Bans" })
    }

    @Test func typesAreSmall() {
        let sources = SourceTree.files.filter { $0.path.hasPrefix("Sources/") }
        for type in sources.flatMap({ Self.declarations(in: $0.lines) }) {
            let limit = Rules.largeTypes[type.name] ?? Rules.storedPropertiesMax
            let count = type.properties.count
            #expect(count <= limit, "\(type.name) has too many stored properties")
        }
    }

    @Test func componentsHavePrivateStateAndNoReferenceToEachOther() {
        let forbidden = Set(Self.components.map(\.name) + ["Component", "ControlLoop", "Outputs"])
        for property in Self.components.flatMap(\.properties) {
            #expect(property.contains("private"))
            #expect(
                !zip(property, property.dropFirst()).contains { $0 != "." && forbidden.contains($1) }, "\(property)")
        }
    }

    @Test func everyComponentRunsAndHasUnitTests() throws {
        let listed = Set(try #require(Self.daemon.first { $0.stem == "Components" }).tokens.map(\.text))
        let tested = Set(SourceTree.files.filter { $0.module == "DaemonTests" }.flatMap(\.tokens).map(\.text))
        #expect(Self.components.map(\.name).filter { !listed.contains($0) || !tested.contains("\($0)Tests") } == [])
    }

    @Test func theDispatcherIsPureAndHidesItsState() {
        let proxy = SourceTree.files.filter { $0.isSource && $0.module == "Proxy" }
        let inside = proxy.filter { $0.folder == "Dispatch" }.flatMap(\.tokens).map(\.text)
        #expect(inside.contains("Dispatcher") && Rules.inputOutputTypes.isDisjoint(with: inside))
        let outside = proxy.filter { $0.folder != "Dispatch" }.flatMap(\.tokens).map(\.text)
        let members = outside.indices.dropLast(2).filter { outside[$0] == "dispatcher" && outside[$0 + 1] == "." }
        #expect(Set(members.map { outside[$0 + 2] }) == Rules.dispatcherInterface)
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
