// Schema: the JSON Schema of the configuration file, for editors. It is generated from the parser's key tables.
//
// It uses draft 7, which editors support best. Tables are written in place, because that draft ignores a description
// beside a `$ref`.

import NodeSupport

package enum ConfigurationSchema {
    /// The top-level key that tells an editor where the schema is. To Triad it is a comment.
    package static let key = "$schema"

    package static var text: String {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field(key, "http://json-schema.org/draft-07/schema#")
            writer.field("title", "Triad configuration")
            // An extension of the JSON language server that VS Code and Neovim use.
            writer.field("allowTrailingCommas", true)
            writer.describe(Configuration.keyTable.documented)
        }
        return String(decoding: writer.bytes, as: UTF8.self) + "\n"
    }
}

extension JSONWriter {
    fileprivate mutating func describe(_ section: DocumentedSection) {
        field("type", "object")
        field("additionalProperties", false)
        let required = section.keys.filter(\.isRequired).map(\.name)
        if !required.isEmpty { strings("required", required) }
        object("properties") { writer in
            for key in section.keys { writer.object(key.name) { $0.describe(key) } }
        }
    }

    private mutating func describe(_ key: DocumentedKey) {
        field("description", key.meaning.replacing("\n", with: " ") + "\n\nValue: \(key.form)")
        if let standard = key.standard { write(JSONValue(JSON5.parse(Array(standard.utf8)).value), named: "default") }
        describe(key.syntax)
    }

    private mutating func describe(_ syntax: Syntax) {
        switch syntax {
        case .string, .duration, .size: field("type", "string")
        case .words(let words, _):
            field("type", "string")
            strings("enum", words)
        case .integer(let range, _):
            field("type", "integer")
            field("minimum", range.lowerBound)
            field("maximum", range.upperBound)
        case .flag: field("type", "boolean")
        case .constant(let flag): field("const", flag)
        case .list(let element):
            guard let single = element.stringPart else { return describe(listOf: element) }
            array("anyOf") { writer in
                writer.object { $0.describe(listOf: element) }
                writer.object { $0.describe(single) }
            }
        case .sequence: describe(listOf: "TEXT")
        case .map(_, let value):
            field("type", "object")
            object("additionalProperties") { $0.describe(value) }
        case .section(let section, _): describe(section())
        case .either(let choices):
            array("anyOf") { writer in
                for choice in choices { writer.object { $0.describe(choice) } }
            }
        }
    }

    private mutating func describe(listOf element: Syntax) {
        field("type", "array")
        object("items") { $0.describe(element) }
    }

    private mutating func strings(_ name: String, _ texts: [String]) {
        array(name) { writer in
            for text in texts { writer.element(text) }
        }
    }
}
