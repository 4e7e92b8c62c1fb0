// Comparison: runs one sampled request through the old and the new configuration, and says how its treatment differs.

import NodeConfiguration
import NodeSupport
import Proxy

struct Comparison {
    /// A difference in words that are the same for all requests that it affects.
    struct Difference: Hashable {
        var kind: Plan.Kind
        /// Follows "would", as in `get 403 instead of backend web`. For `portClosed`, `vipRemoved` and `noCertificate`
        /// it is the port, the VIP or the host.
        var text: String
        var cause: String?
        /// The withheld values that decide whether the difference occurs; empty if it is certain.
        var dependsOn: [String] = []
    }

    struct Result {
        var difference: Difference
        /// The request is served today and would not be, or would be redirected. Or a guard would no longer stop it.
        var isDisruptive: Bool
        /// The request's new path or location.
        var destination: String?
    }

    /// Following redirects is slow. Beyond this many requests for one rule and host, the last result stands for the
    /// others.
    private static let followedMax = 8

    let old: Routing
    let new: Routing
    /// The hosts that clients reach at this cluster.
    private let hosts: Set<String>
    let removedVIPs: [SocketAddress]
    let keptVIPs: [SocketAddress]
    /// The new name of each backend that keeps its servers under another one.
    let renamedBackends: [String: String]
    private var unknowns: [SocketAddress: Unknowns] = [:]
    private var ruleChanges: [SocketAddress: Bool] = [:]
    private var deadEnds: [String: (followed: Int, last: Routing.DeadEnd?)] = [:]
    /// Rules look at header fields, and some request had too many for the sample.
    private(set) var missesFields = false
    /// The rules change, and have regular expressions for these values, which the sample withholds.
    private(set) var undecidable: Set<String> = []

    init(old: Routing, new: Routing, hosts: Set<String>) {
        (self.old, self.new, self.hosts) = (old, new, hosts)
        let vips = [old, new].map { $0.configuration.vips.compactMap { SocketAddress(address: $0.host, port: 0) } }
        (removedVIPs, keptVIPs) = (vips[0].filter { !vips[1].contains($0) }, vips[0].filter(vips[1].contains))
        let gone = Dictionary(
            grouping: old.configuration.backends.filter { new.backend(named: $0.name) == nil }, by: \.targets)
        let fresh = Dictionary(
            grouping: new.configuration.backends.filter { old.backend(named: $0.name) == nil }, by: \.targets)
        renamedBackends = gone.reduce(into: [:]) { names, group in
            guard !group.key.isEmpty, group.value.count == 1, let heirs = fresh[group.key], heirs.count == 1 else {
                return
            }
            names[group.value[0].name] = heirs[0].name
        }
    }

    /// nil if both configurations treat the request alike, whatever its withheld values were.
    mutating func compare(_ request: SampledRequest) -> Result? {
        let frontends = [old, new].compactMap { side in
            side.dryRun.frontend(at: request.local).map { side.dryRun.settings.frontends[$0] }
        }
        let known = unknowns[request.local] ?? Unknowns(frontends, rules: rules(at: request.local))
        unknowns[request.local] = known
        var withheld = known.undecidable(in: request)
        let isTruncated = known.readsFields && request.traits.contains(.truncated)
        if isTruncated || !withheld.isEmpty, changesRules(at: request.local) {
            missesFields = missesFields || isTruncated
            undecidable.formUnion(withheld)
        } else {
            withheld = []
        }
        let all = known.variants(of: request).map {
            (variant: $0, before: old.dryRun.run($0.request, admits: $0.isAdmitted))
        }
        // The recorded outcome rules variants out, unless the configuration has changed since.
        let fitting = all.filter { Self.explains($0.before, request) }
        let possible = fitting.isEmpty ? all : fitting
        let results = possible.map { variant, before in
            result(variant.request, before, new.dryRun.run(variant.request, admits: variant.isAdmitted))
        }
        let changed = results.compactMap(\.self)
        guard var worst = changed.first(where: \.isDisruptive) ?? changed.first else { return nil }
        if !results.allSatisfy({ $0?.difference.kind == worst.difference.kind }) {
            worst.difference.dependsOn = Set(possible.flatMap(\.variant.assumed)).sorted()
        }
        worst.difference.dependsOn += withheld.filter { !worst.difference.dependsOn.contains($0) }
        return worst
    }

    /// Whether the rules of a frontend, or those of its backends, differ.
    private mutating func changesRules(at local: SocketAddress) -> Bool {
        if let known = ruleChanges[local] { return known }
        let rules = [old.dryRun, new.dryRun].compactMap { side in
            side.frontend(at: local).map { side.settings.rules(behind: side.settings.frontends[$0]) }
        }
        ruleChanges[local] = rules.first != rules.last
        return rules.first != rules.last
    }

    /// The rules of both configurations that a request to this address may meet.
    private func rules(at local: SocketAddress) -> [RequestRule] {
        [old.dryRun, new.dryRun].flatMap { side in
            side.frontend(at: local).map { side.settings.rules(behind: side.settings.frontends[$0]) } ?? []
        }
    }

    private static func explains(_ trace: DryRun.Trace, _ request: SampledRequest) -> Bool {
        switch trace.outcome {
        case .forwarded(let backend, _): backend == request.backend
        case .response(let status, _): status == request.status
        case .rejected(.rule): request.backend.isEmpty
        default: false
        }
    }

    private mutating func result(_ request: SampledRequest, _ before: DryRun.Trace, _ after: DryRun.Trace) -> Result? {
        switch before.outcome {
        case .rejected(.rule): return requestChange(request, before, after)
        // An earlier configuration accepted this client. The present one does not, so it has nothing to lose.
        case .closed, .rejected: return nil
        default: break
        }
        guard let (kind, text) = connectionChange(request, before, after) else {
            let change = requestChange(request, before, after)
            return change?.isDisruptive == true ? change : loginChange(before, after) ?? change
        }
        var result = Result(difference: Difference(kind: kind, text: text), isDisruptive: old.serves(before))
        if kind == .noCertificate, new.orders(text) {
            result.difference.cause = "until the ACME certificate has been issued"
        }
        if request.traits.contains(.clientCertificate), kind == .refused {
            result.difference.dependsOn = ["the issuer of the client's certificate"]
        }
        return result
    }

    private func connectionChange(
        _ request: SampledRequest, _ before: DryRun.Trace, _ after: DryRun.Trace
    ) -> (Plan.Kind, String)? {
        let local = request.local
        if removedVIPs.contains(where: local.hasSameHost) { return (.vipRemoved, local.host) }
        guard let was = old.frontend(before), let will = new.frontend(after) else {
            let isElsewhere = new.configuration.frontends.contains { $0.port == local.port }
            return (.portClosed, isElsewhere ? "\(local.port) of \(local.host)" : "\(local.port)")
        }
        if was.mode != will.mode {
            return (
                .protocolChanged,
                "be handled as \(will.mode.rawValue.uppercased()) instead of \(was.mode.rawValue.uppercased()) on port \(local.port)"
            )
        }
        if was.forwarding != will.forwarding {
            return (
                .protocolChanged,
                "be forwarded by the kernel instead of the proxy, and those open on port \(local.port) may be reset"
            )
        }
        let name = request.serverName.isEmpty ? nil : request.serverName.lowercased()
        if case .rejected(let rejection) = after.outcome, rejection != .rule {
            if rejection == .noCertificate, let name { return (.noCertificate, name) }
            return (.protocolChanged, "be rejected on port \(local.port), because \(rejection.reason)")
        }
        if before.isNameCovered, !after.isNameCovered { return (.noCertificate, name ?? local.host) }
        if request.traits.contains(.clientCertificate), let needed = Self.clientCAs(was),
            let kept = Self.clientCAs(will),
            !needed.isSubset(of: kept)
        {
            return (.refused, "be rejected on port \(local.port), because clientCA no longer has a CA")
        }
        return nil
    }

    private static func clientCAs(_ frontend: FrontendSettings) -> Set<String>? {
        switch frontend.tls?.clientCertificates {
        case .optional(let caBundle), .required(let caBundle): Set(caBundle.fingerprints)
        case .ignored, nil: nil
        }
    }

    private mutating func requestChange(_ request: SampledRequest, _ before: DryRun.Trace, _ after: DryRun.Trace)
        -> Result?
    {
        let wasServed = old.serves(before)
        let (former, cause) = (Self.noun(before.outcome), new.cause(after))
        func result(_ kind: Plan.Kind, _ text: String, disrupts: Bool = true, to destination: String? = nil) -> Result {
            let difference = Difference(kind: kind, text: text, cause: cause)
            return Result(difference: difference, isDisruptive: wasServed && disrupts, destination: destination)
        }
        switch (before.outcome, after.outcome) {
        case (_, .forwarded(let backend, _)) where wasServed && new.emptyBackends.contains(backend):
            let lack =
                new.backend(named: backend)?.servesFiles == true
                ? "which responds with 503 until you run `triad publish \(backend) FOLDER`"
                : "which has no server that is ready and has a weight"
            return result(.noServers, "go to backend \(backend), \(lack)")
        case (let was, let will) where was == will:
            return old.body(before) == new.body(after) ? nil : result(.answered, "get another body", disrupts: false)
        case (_, .rejected(.rule)): return result(.refused, "be rejected instead of reaching \(former)")
        case (.response(400..., _), .forwarded(let backend, let path)), (.rejected, .forwarded(let backend, let path)):
            var allowed = result(.allowed, "get through to backend \(backend) instead of \(former)", to: path)
            if case .response(let status, _) = before.outcome { allowed.isDisruptive = status == 401 || status == 403 }
            return allowed
        case (.forwarded(let was, _), .forwarded(let backend, let path)) where was == backend:
            let text = path == nil ? "keep their path instead of a rewritten one" : "get another path"
            return result(.rewritten, "\(text) at backend \(backend)", disrupts: false, to: path)
        case (_, .forwarded(let backend, let path)):
            return result(.rerouted, "go to backend \(backend) instead of \(former)", disrupts: false, to: path)
        case (_, .response(let status, let location?)):
            switch deadEnd(request, after) {
            case .loop: return result(.redirectLoop, "be redirected in a loop instead of \(former)", to: location)
            case .port(let port):
                let text =
                    "be redirected (\(status)) to port \(port), where no frontend accepts them, instead of \(former)"
                return result(.redirected, text, to: location)
            case .certificate(let port):
                let text =
                    "be redirected (\(status)) to port \(port), which has no certificate for that name, instead of \(former)"
                return result(.redirected, text, to: location)
            case nil:
                let isSame = if case .response(_, location) = before.outcome { true } else { false }
                return result(
                    .redirected, "be redirected (\(status)) instead of \(former)", disrupts: !isSame, to: location)
            }
        case (_, .response(401, _)): return result(.passwordRequired, "need a password (401) instead of \(former)")
        case (.response(let was, _), .response(let status, _)) where status < 400:
            return result(was < 400 ? .answered : .allowed, "get \(status) instead of \(former)", disrupts: false)
        case (_, .response(let status, _)):
            return result(status < 400 ? .answered : .refused, "get \(status) instead of \(former)")
        default: return nil
        }
    }

    private func loginChange(_ before: DryRun.Trace, _ after: DryRun.Trace) -> Result? {
        let (was, will) = (old.logins(before).map { renamedBackends[$0] ?? $0 }, new.logins(after))
        func result(_ kind: Plan.Kind, _ text: String, disrupts: Bool) -> Result {
            Result(difference: Difference(kind: kind, text: text), isDisruptive: disrupts && old.serves(before))
        }
        if let empty = will.first(where: new.emptyBackends.contains), old.serves(before) {
            let text = "get 503, because the login service \(empty) has no server that is ready and has a weight"
            return result(.noServers, text, disrupts: true)
        }
        if let added = will.first(where: { !was.contains($0) }) {
            return result(.loginRequired, "need a login at backend \(added) (forwardAuth)", disrupts: true)
        }
        guard new.serves(after), let removed = was.first(where: { !will.contains($0) }) else { return nil }
        return result(.allowed, "no longer need a login at backend \(removed) (forwardAuth)", disrupts: true)
    }

    private mutating func deadEnd(_ request: SampledRequest, _ trace: DryRun.Trace) -> Routing.DeadEnd? {
        let key = "\(request.local.port) \(new.cause(trace) ?? "") \(request.head.dropFirst().first ?? "")"
        let known = deadEnds[key] ?? (0, nil)
        if known.followed >= Self.followedMax { return known.last }
        let end = new.deadEnd(request, trace, hosts: hosts)
        deadEnds[key] = (known.followed + 1, end)
        return end
    }

    private static func noun(_ outcome: DryRun.Outcome) -> String {
        switch outcome {
        case .forwarded(let backend, _): "backend \(backend)"
        case .response(let status, nil): "\(status)"
        case .response(let status, _): "their present redirect (\(status))"
        case .rejected(.rule): "being rejected"
        case .closed, .rejected, .accepted: "their present treatment"
        }
    }
}
