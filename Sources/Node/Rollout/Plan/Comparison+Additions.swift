// Comparison+Additions: whether a change only adds sites that no client uses, so that a canary could learn nothing. Pure.
//
// It compares the two texts, and accepts only the additions that it knows. So any other difference keeps the canary.

import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    func onlyAddsSites(unusedBy samples: [TrafficSample]) -> Bool {
        let additions = Additions(from: old.configuration, to: new.configuration)
        guard additions.areAll, !samples.contains(where: \.mayLackHosts), keepsFrontends else { return false }
        // The text doesn't list the backends of containers.
        guard additions.backends.allSatisfy({ old.backend(named: $0) == nil }) else { return false }

        let requested = samples.flatMap(\.entries).flatMap { [$0.request.host, $0.request.serverName] }
        let routed = old.configuration.frontends.flatMap(\.routes).compactMap { $0.sni ?? $0.host }
        let known = Set(requested + routed + additions.formerHosts).map(Self.pattern)
        // `tls: { acme: true }` orders certificates without a key of their own.
        let ordered = Set(new.configuration.orderedSites.flatMap(\.names))
            .subtracting(old.configuration.orderedSites.flatMap(\.names))
        return ordered.union(additions.hosts).map(Self.pattern).allSatisfy { !known.contains(where: $0.overlaps) }
    }

    /// An addition can act beyond its own hosts. The first HTTPS frontend is the target of `redirect: "https"`, and a
    /// frontend removes the headers that any of its logins supplies from all requests.
    private var keepsFrontends: Bool {
        let redirects = [old, new].map { side in
            Dictionary(
                side.configuration.frontends.filter(\.redirects).map { ($0.endpoint, $0.settings.requestRules.last) }
            ) { first, _ in first }
        }
        let verified = Dictionary(old.entrances.map { ($0.frontend, $0.verifiedHeaders) }) { first, _ in first }
        return redirects[0].allSatisfy { redirects[1][$0.key] == $0.value }
            && new.entrances.allSatisfy { verified[$0.frontend] ?? $0.verifiedHeaders == $0.verifiedHeaders }
    }

    private static func pattern(_ host: String) -> TextPattern {
        TextPattern(host: String(host.hasSuffix(".") ? host.dropLast() : host[...]).lowercased())
    }
}

/// The elements that one text adds to the lists of another.
private struct Additions {
    /// The texts differ in nothing else.
    private(set) var areAll = true
    private(set) var backends: [String] = []
    /// The hosts of the routes, rules and certificates that are added, and of those that stay.
    private(set) var hosts: [String] = []
    private(set) var formerHosts: [String] = []

    init(from old: Configuration, to new: Configuration) {
        let roots = [old, new].map { configuration in
            JSONValue((try? SavedText.decode(configuration.source.text)).flatMap { JSON5.parse(Array($0.utf8)).value })
        }
        let (before, after) = (roots[0], roots[1])
        require(!before.isMissing && !after.isMissing)
        requireSame(before, after, except: ["frontends", "backends", "certificates"])
        compareCertificates(before, after)
        backends = pair(before["backends"], after["backends"], by: Self.haveSameName) { additions, was, will in
            // A backend's rules may see a host that a frontend's rule has set.
            additions.require(was.isSame(as: will))
        }
        .map { $0["name"].text ?? "" }
        // A valid configuration gives a new frontend no address and port of another one.
        _ = pair(before["frontends"], after["frontends"], by: Self.haveSameName) { additions, was, will in
            additions.requireSame(was, will, except: ["routes", "rules", "tls"])
            for list in ["routes", "rules"] { additions.compare(list, of: was, will, namedBy: "host") }
            additions.compareTLS(was["tls"], will["tls"])
        }
    }

    private static func haveSameName(_ old: JSONValue, _ new: JSONValue) -> Bool { old["name"].isSame(as: new["name"]) }

    private mutating func require(_ condition: Bool) { areAll = areAll && condition }

    private mutating func requireSame(_ old: JSONValue, _ new: JSONValue, except lists: Set<String>) {
        let keys = Set((old.members + new.members).map(\.key)).subtracting(lists)
        require(keys.allSatisfy { old[$0].isSame(as: new[$0]) })
    }

    private mutating func compareTLS(_ old: JSONValue, _ new: JSONValue) {
        // A frontend's first list of its own replaces the top-level certificates.
        guard !old["certificates"].elements.isEmpty else { return require(old.isSame(as: new)) }
        requireSame(old, new, except: ["certificates"])
        compareCertificates(old, new)
    }

    /// Only an ordered certificate has `names`.
    private mutating func compareCertificates(_ old: JSONValue, _ new: JSONValue) {
        compare("certificates", of: old, new, namedBy: "names")
    }

    /// Each new element of the list must be limited to host names by `key`.
    private mutating func compare(_ list: String, of old: JSONValue, _ new: JSONValue, namedBy key: String) {
        func names(_ element: JSONValue) -> [String] { element[key].elementsOrString.compactMap(\.text) }
        let added = pair(old[list], new[list], by: { $0.isSame(as: $1) }, compare: { _, _, _ in })
        require(!added.contains { names($0).isEmpty })
        hosts += added.flatMap(names)
        // A wildcard certificate is no site.
        if key == "host" { formerHosts += old[list].elements.flatMap(names) }
    }

    /// Finds all old elements in the new list, in their order.
    /// - Returns: the other elements of the new list.
    private mutating func pair(
        _ old: JSONValue, _ new: JSONValue, by continues: (JSONValue, JSONValue) -> Bool,
        compare: (inout Additions, JSONValue, JSONValue) -> Void
    ) -> [JSONValue] {
        require([old, new].allSatisfy { $0.members.isEmpty && $0.text == nil })
        var remaining = old.elements[...]
        var added: [JSONValue] = []
        for element in new.elements {
            if let former = remaining.first, continues(former, element) {
                remaining.removeFirst()
                compare(&self, former, element)
            } else {
                added.append(element)
            }
        }
        require(remaining.isEmpty)
        return added
    }
}
