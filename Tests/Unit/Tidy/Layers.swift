// Layers: within a module, which folder may use which. Names of types stand for the folder that declares them.

enum Layers {
    /// - Parameters:
    ///   - files: of the whole package.
    ///   - layers: a module's folders, from the ground up.
    static func findings(in files: [SourceFile], module: String, _ layers: [String]) -> [Finding] {
        let own = files.filter { $0.isSource && $0.module == module }
        var homes: [String: Int] = [:]
        for file in own {
            guard let layer = layers.firstIndex(of: file.folder) else { continue }
            for name in declarations(in: file, isNested: false) { homes[name] = layer }
        }
        return own.flatMap { file -> [Finding] in
            guard let layer = layers.firstIndex(of: file.folder) else { return [] }
            let nested = declarations(in: file, isNested: true)
            return file.tokens.indices.compactMap { index in
                let token = file.tokens[index]
                guard let home = homes[token.text], home > layer, !nested.contains(token.text),
                    index == 0 || file.tokens[index - 1].text != "."
                else { return nil }
                return file.finding(
                    token.line,
                    "\(file.folder) uses \(token.text) of \(layers[home]), which stands above it (Tests/Unit/Tidy/Rules.swift)"
                )
            }
        }
    }

    /// Names of the types that a file declares, at its top level or within others.
    private static func declarations(in file: SourceFile, isNested: Bool) -> Set<String> {
        let kinds: Set<String> = ["struct", "class", "enum", "protocol", "actor", "typealias"]
        var names: Set<String> = []
        var depth = 0
        for (index, token) in file.tokens.enumerated() {
            if token.text == "{" { depth += 1 }
            if token.text == "}" { depth -= 1 }
            guard kinds.contains(token.text), (depth > 0) == isNested, index + 1 < file.tokens.count else { continue }
            names.insert(file.tokens[index + 1].text)
        }
        return names
    }
}
