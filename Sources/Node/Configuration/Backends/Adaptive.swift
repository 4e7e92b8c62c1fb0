// Adaptive: the backends that `adaptive` applies to, and those among them that may fail open.

import Proxy

extension Configuration {
    package func isAdaptive(_ backend: Backend) -> Bool {
        (backend.adaptive ?? adaptive) && backend.settings.rules.balance != .single && !backend.servesFiles
    }
}

extension Configuration.Backend {
    package var pinsRequests: Bool { settings.rules.balance.pinsRequests }

    var awaitsRestarts: Bool { mayFailOpen && serverWaitMs > 0 }

    /// Whether a server that fails the check can only be broken or busy. It may instead be a replica, or a discovered
    /// address may belong to another application by now.
    var mayFailOpen: Bool {
        if isDiscovered || discovery != nil { return false }
        switch check.kind {
        case .http(let http): return !http.selectsServers
        case .service(let service): return [.grpc, .tls].contains(service.service)
        case .tcp, .icmp, .disabled: return true
        }
    }

    /// Whether the check can fail on a server that still serves requests, and failing open would be allowed.
    package var gainsFromFailingOpen: Bool { hasHTTPCheck && mayFailOpen }

    package var hasHTTPCheck: Bool {
        if case .http = check.kind { true } else { false }
    }
}
