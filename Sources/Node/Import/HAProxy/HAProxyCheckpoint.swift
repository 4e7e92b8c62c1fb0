// HAProxyCheckpoint: converts haproxy tests that are rule actions in Triad: a password (`http_auth`) or a limit per client.
// Requests must pass such an action, a checkpoint, before the later rules apply.
//
// A rule that denies requests becomes a checkpoint if its condition never holds for a request that passes the test. The checkpoint
// then applies to the requests for which the condition holds when they fail the test.

import NodeSupport

enum HAProxyCheckpoint: Equatable {
    /// The name of the `userlist`, and the groups that may pass; without groups, all its users may.
    case users(String, groups: [String])
    case limit(HAProxyLimit)

    init?(_ fetch: HAProxyFetch, _ texts: HAProxyTexts, _ context: HAProxyScope) {
        if fetch.name == (texts.values.isEmpty ? "http_auth" : "http_auth_group"), fetch.converters.isEmpty,
            texts.method.isEmpty, let list = fetch.arguments.first
        {
            self = .users(list, groups: texts.values)
        } else if let limit = HAProxyLimit(fetch, texts.values, context) {
            self = .limit(limit)
        } else {
            return nil
        }
    }

    /// The result of haproxy's test.
    func holds(ifPassing passes: Bool) -> Bool {
        if case .users = self { passes } else { !passes }
    }

    /// The checkpoint in a condition, and the requests that have to pass it; nil unless that is exact.
    static func find(
        in words: ArraySlice<String>, _ acls: HAProxyCondition.ACLs, _ context: HAProxyScope
    ) -> (checkpoint: HAProxyCheckpoint, condition: HAProxyCondition)? {
        func condition(passes: Bool) -> HAProxyCondition {
            var context = context
            context.passesCheckpoint = passes
            return HAProxyCondition(words, acls, context)
        }
        let failing = condition(passes: false)
        guard let checkpoint = failing.checkpoints.first, failing.checkpoints.allSatisfy({ $0 == checkpoint }),
            failing.differences.isEmpty,
            failing.match(.near) != nil, condition(passes: true).match(.above)?.isNone == true
        else { return nil }
        return (checkpoint, failing)
    }
}

extension HAProxyAction {
    /// Replaces a denial with the checkpoint's action. Returns false if the action or the frontend's mode doesn't suit it.
    mutating func become(_ checkpoint: HAProxyCheckpoint, isTCP: Bool) -> Bool {
        switch checkpoint {
        case .users(let list, let groups):
            guard let realm, !isTCP else { return false }
            let file = "\(ImportDraft.name(([list] + groups).joined(separator: "-"))).htpasswd"
            let users = "userlist \(list)" + (groups.isEmpty ? "" : " in group \(groups.joined(separator: " or "))")
            members = ImportObject(["users": file, "realm": realm.isEmpty ? nil : realm]).members
            (self.file, advice) = (file, "create \(file) with `htpasswd -B`, for the users of \(users)")
            difference = "passwords aren't copied, and the node doesn't start until you \(advice ?? "")"
        case .limit(let limit) where limit.counter == .requestRate:
            if isTCP { return false }
            (members, fields, counted) = ([limit.rateLimit], [], limit.match)
            difference =
                "rateLimit allows a burst of \(limit.count) and then \(limit.rate), counts only the requests that "
                + "match the rule and pass, and responds with 429"
        case .limit(let limit):
            (perSource, counted) = (limit, limit.match)
            let period = Quantity.text(.milliseconds(limit.period))
            let burst =
                limit.counter == .connections || limit.events == limit.count
                ? ""
                : " allows \(limit.rate) and a burst of \(limit.events), instead of \(limit.count) in \(period), and"
            difference = "perSource.\(limit.perSource.key)\(burst) closes further connections of a client at once"
        }
        loss = nil
        return true
    }
}
