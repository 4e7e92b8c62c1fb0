// MarkedText: a message whose writer has marked the parts that anonymous readers must not see.
//
//     "frontend \(name) refused \(private: request): \(reason)"
//
// The marks stay in this process. Other nodes and the journal get only the whole text, which `WireText` redacts.

package struct MarkedText: Sendable, Equatable {
    /// Stands for a script's output or a configuration's value, and ends the line.
    package static let detailsHint = " … (`triad status` on a node shows the details)"

    package let whole: String
    /// The text without the marked parts; nil if nothing is marked.
    package let publicText: String?

    package init(_ whole: String, publicText: String? = nil) {
        self.whole = whole
        self.publicText = publicText
    }
}

extension MarkedText: ExpressibleByStringInterpolation {
    package struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var whole = ""
        fileprivate var publicText = ""
        fileprivate var isMarked = false

        package init(literalCapacity: Int, interpolationCount: Int) {}

        package mutating func appendLiteral(_ text: String) {
            whole += text
            publicText += text
        }

        package mutating func appendInterpolation(_ text: String) { appendLiteral(text) }

        /// Appends a detail, for which anonymous readers get `substitute`.
        package mutating func appendInterpolation(private detail: String, as substitute: String = "…") {
            whole += detail
            publicText += substitute
            isMarked = true
        }

        /// Appends the rest of a message that quotes a script, which may print a password.
        package mutating func appendInterpolation(scriptOutput rest: String) {
            appendInterpolation(private: rest, as: MarkedText.detailsHint)
        }
    }

    package init(stringLiteral text: String) { self.init(text) }

    package init(stringInterpolation parts: StringInterpolation) {
        self.init(parts.whole, publicText: parts.isMarked ? parts.publicText : nil)
    }
}
