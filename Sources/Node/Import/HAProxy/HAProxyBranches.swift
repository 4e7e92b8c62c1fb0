// HAProxyBranches: evaluates conditional blocks, `.if` to `.endif` (section 2.4 of haproxy's manual).

struct HAProxyBranches {
    private struct Branch {
        /// The enclosing block is active.
        let isReached: Bool
        var isRead: Bool
        /// One of this block's branches has been taken.
        var isDone: Bool
    }

    private var branches: [Branch] = []

    /// Whether the current line is in an active branch.
    var isRead: Bool { branches.last?.isRead ?? true }

    /// Processes a directive that begins with a dot.
    mutating func read(_ line: ImportLine, isSet: (String) -> Bool) -> ImportNote.Outcome {
        let isReached = branches.last?.isReached ?? true
        var condition = HAProxyExpression(line.words.dropFirst().joined(separator: " "), isSet: isSet)
        switch line.keyword {
        case ".if":
            let (isOuter, holds) = (isRead, condition.holds())
            branches.append(Branch(isReached: isOuter, isRead: isOuter && holds, isDone: holds))
        case ".elif" where !branches.isEmpty, ".else" where !branches.isEmpty:
            let holds = line.keyword == ".else" || condition.holds()
            let wasDone = branches[branches.count - 1].isDone
            branches[branches.count - 1].isRead = isReached && holds && !wasDone
            branches[branches.count - 1].isDone = wasDone || holds
        case ".endif" where !branches.isEmpty:
            branches.removeLast()
            return .notNeeded("this only closes an .if block")
        case ".notice", ".warning", ".diag": return .notNeeded("this only prints a message")
        case ".alert" where !isRead: return .notNeeded("this is in an inactive branch")
        case ".alert":
            return .notConverted("haproxy refuses to start at this line; the file isn't meant for this environment")
        default:
            return .notConverted("unknown or misplaced directive; expected .if, .elif, .else and .endif, in that order")
        }
        if condition.isOdd { return .notConverted("invalid condition; haproxy wouldn't start with it") }
        if condition.isGuess {
            return .notConverted(
                "haproxy's version and features are unknown; assuming the latest version with all features")
        }
        return .notNeeded(isRead ? "the lines that follow are imported" : "the lines that follow are skipped")
    }
}

/// Evaluates the condition of an `.if` or `.elif`.
private struct HAProxyExpression {
    private var rest: Substring
    private let isSet: (String) -> Bool
    /// The condition depends on haproxy's version or features, so the result is a guess.
    private(set) var isGuess = false
    /// The condition has a syntax error.
    private(set) var isOdd = false
    private static let depthMax = 32

    init(_ text: String, isSet: (String) -> Bool) {
        rest = text[...]
        // Every variable that the condition can test appears in its text.
        let names = Set(text.split { !($0.isLetter || $0.isNumber || $0 == "_") }.map(String.init).filter(isSet))
        self.isSet = { names.contains($0) }
    }

    mutating func holds() -> Bool {
        let holds = any(0)
        isOdd = isOdd || rest.contains { $0 != " " }
        return holds
    }

    private mutating func any(_ depth: Int) -> Bool {
        var holds = all(depth)
        while accept("||") {
            let next = all(depth)
            holds = holds || next
        }
        return holds
    }

    private mutating func all(_ depth: Int) -> Bool {
        var holds = element(depth)
        while accept("&&") {
            let next = element(depth)
            holds = holds && next
        }
        return holds
    }

    private mutating func element(_ depth: Int) -> Bool {
        var isNegated = false
        while accept("!") { isNegated.toggle() }
        if depth < Self.depthMax, accept("(") {
            let holds = any(depth + 1)
            _ = accept(")")
            return holds != isNegated
        }
        let name = rest.prefix { $0.isLetter || $0.isNumber || $0 == "_" }
        rest = rest.dropFirst(name.count)
        if let number = Int(String(name)) { return (number != 0) != isNegated }
        guard accept("(") else {
            isOdd = isOdd || !name.isEmpty || !rest.isEmpty
            return false
        }
        let arguments = rest.prefix { $0 != ")" }.split(separator: ",", omittingEmptySubsequences: false)
            .map { String($0.trimmed) }
        rest = rest.drop { $0 != ")" }.dropFirst()
        return asked(String(name), arguments) != isNegated
    }

    private mutating func asked(_ predicate: String, _ arguments: [String]) -> Bool {
        switch (predicate, arguments.count) {
        case ("defined", 1): return isSet(arguments[0])
        case ("streq", 2): return arguments[0] == arguments[1]
        case ("strneq", 2): return arguments[0] != arguments[1]
        case ("strstr", 2): return arguments[0].contains(arguments[1])
        default:
            isGuess = true
            return predicate == "ssllib_name_startswith"
                ? arguments == ["OpenSSL"] : !predicate.hasSuffix("_before") && predicate != "awslc_api_atleast"
        }
    }

    private mutating func accept(_ text: String) -> Bool {
        rest = rest.drop { $0 == " " }
        guard rest.hasPrefix(text) else { return false }
        rest = rest.dropFirst(text.count)
        return true
    }
}
