// PrintedFrontend: the frontend that replaces an entry point. The rules that answer 503 are derived here, from all losses
// of the conversion. Pure.

struct PrintedFrontend {
    enum Redirect {
        /// The key `redirect`.
        case toHTTPS
        case rule(PrintedValue)
    }

    /// Also that of its entry point.
    let name: String
    /// The keys between its name and its rules.
    let keys: PrintedValue
    let redirect: Redirect?

    func value(closing losses: [SwitchLoss]) -> PrintedValue {
        var names: Set<String> = []
        for loss in losses {
            switch loss.closes {
            case .nothing: break
            case .names(let closed): names.formUnion(closed)
            case .entrypoints(let closed): if closed.contains(name) { return value(with: ["rules": .closed]) }
            case .everything: return value(with: ["rules": .closed])
            }
        }
        var rules: [PrintedValue] = []
        if !names.isEmpty { rules.append(.keys(["host": .texts(names.sorted()), "answer": .number(503)])) }
        var scheme: PrintedValue?
        switch redirect {
        case .toHTTPS: scheme = .text("https")
        case .rule(let rule): rules.append(rule)
        case nil: break
        }
        return value(with: ["rules": PrintedValue.list(rules).nonEmpty, "redirect": scheme])
    }

    private func value(with last: KeyValuePairs<String, PrintedValue?>) -> PrintedValue {
        .object([(key: "name", value: .text(name))] + keys.members + PrintedValue.keys(last).members)
    }
}
