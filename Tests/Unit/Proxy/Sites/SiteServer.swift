// SiteServer: a simulated server. It works in order of arrival, and finishes requests that the proxy has given up.

struct SiteServer {
    struct Response {
        var status: Int
        var headAt: Double
        var endAt: Double
        /// The time for which the request keeps the server busy.
        var work = 0.0
    }

    private let site: Site
    private let number: Int
    private let fault: Site.Fault?
    private let pauses: [Range<Double>]
    /// When each thread becomes free, in ascending order.
    private var freeAt: [Double]
    private var cache: Set<Int> = []

    init(_ number: Int, of site: Site) {
        self.site = site
        self.number = number
        fault = number == 0 || site.fault == .allFrozen ? site.fault : number == 1 ? site.secondFault : nil
        freeAt = Array(repeating: -.infinity, count: site.servers[number].threads)
        switch fault {
        case .frozen, .allFrozen: pauses = [0..<1e6]
        case .pauses: pauses = [0..<2, 10..<12]
        default: pauses = []
        }
    }

    /// When a thread will be free.
    var blockedUntil: Double { freeAt[0] }

    mutating func serve(_ request: SiteRequest, at now: Double) -> Response {
        let fault = now >= 0 ? fault : nil
        if let status = instantStatus(request, fault) {
            return Response(status: status, headAt: now + 0.001, endAt: now + 0.001)
        }
        var status = request.status
        var work = request.work
        if request.kind == .page {
            work *= site.servers[number].slowdown
            if number == 0, now >= site.cacheLostAt, cache.insert(request.cacheKey).inserted { work *= 8 }
            if let trouble = site.trouble, trouble.time.contains(now) {
                work = trouble.timesOut ? 3 : 5 * work
                if trouble.timesOut { status = 500 }
            }
            if fault == .slowPages || fault == .slowBodies || fault == .lateErrors { work = site.delay }
            if fault == .lateErrors { status = 500 }
        }
        if fault == .coldStart, request.kind != .poll { work *= 1 + 49 * max(0, 1 - (now - 3) / 10) }
        let needsThread = request.kind != .poll && !(request.kind == .file && site.hasFileServer)
        let start = needsThread ? max(now, freeAt[0]) : now
        let end = time(after: work, from: start)
        if needsThread {
            freeAt.removeFirst()
            freeAt.insert(end, at: freeAt.lastIndex { $0 <= end }.map { $0 + 1 } ?? 0)
        }
        // Over HTTP, a status that depends on the work can't precede it.
        let streams =
            request.kind == .page && (site.streamsPages || fault == .slowBodies) && (site.isGRPC || status < 500)
        return Response(
            status: status, headAt: streams ? time(after: min(work, 0.001), from: start) : end, endAt: end,
            work: request.kind == .poll ? 0 : work)
    }

    private func instantStatus(_ request: SiteRequest, _ fault: Site.Fault?) -> Int? {
        switch fault {
        case .errors: 503
        case .someErrors where request.luck < 0.3: 500
        case .notFound: 404
        case .pagesRedirect where request.kind != .file: 307
        default: nil
        }
    }

    private func time(after work: Double, from start: Double) -> Double {
        var end = start + work
        for pause in pauses where end > pause.lowerBound && start < pause.upperBound {
            end += pause.upperBound - max(pause.lowerBound, start)
        }
        return end
    }
}
