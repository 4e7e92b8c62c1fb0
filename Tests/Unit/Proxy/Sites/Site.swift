// Site: a web site or gRPC service with its servers and its traffic, as a seed describes it. Times are in seconds.
//
// Traffic begins `warmUp` before time 0. Results count from time 0, when a fault begins on the first server.

import Glibc

@testable import Proxy

struct Site {
    struct Server {
        var weight = 1
        var threads = 16
        /// Pages take this many times as long.
        var slowdown = 1.0
        var isBackup = false
    }

    enum Paths {
        /// All pages are `/index.php`.
        case one
        case few
        /// Half of the pages' paths are unique.
        case many
    }

    enum Fault: CaseIterable {
        case errors, someErrors, lateErrors, frozen, pauses, coldStart, slowPages, slowBodies
        case notFound, pagesRedirect, failedChecks, allFrozen, overload
    }

    /// A time in which the database of all servers is slow, or lets each query time out.
    struct Trouble {
        let time: Range<Double>
        let timesOut: Bool
    }

    var servers = Array(repeating: Server(), count: 3)
    var workers = 1
    var balance = Balance.roundRobin
    /// `maxConnections` equals the threads.
    var isLimited = false
    var serverTimeout = 30.0
    var queueTimeout = 5.0
    var connectTimeout = 1.0
    /// `waitForServer`.
    var serverWait = 0.0
    var retries = 2
    var outlier: OutlierSettings?
    var keepsAlive = true
    /// Each connection serves one user, as with NTLM.
    var bindsConnections = false
    /// The time after which health checks notice an outage, or its end; nil: they don't.
    var checkDelay: Double?
    var isGRPC = false
    /// Files need no thread, as with nginx before php-fpm.
    var hasFileServer = false
    /// A page's head is sent before the work on it.
    var streamsPages = false

    var rate = 100.0
    var warmUp = 5.0
    var seconds = 20.0
    var page = 0.02
    var spread = 0.25
    var paths = Paths.one
    /// Shares of all requests.
    var files = 0.0
    var polls = 0.0
    var impatient = 0.0
    /// Shares of the pages. Broken ones fail on every server.
    var posts = 0.1
    var redirects = 0.0
    var broken = 0.0
    /// Links that work once, requests on which every server closes the connection, and those that meet an idle close.
    var oneTimeLinks = 0.0
    var dropped = 0.0
    var idleCloses = 0.0
    var patience = 60.0
    /// The users at one time, if they have sticky cookies.
    var users: Int?
    /// Reports, bursts, and one user's broken page.
    var extras: [(time: Double, kind: SiteRequest.Kind, work: Double)] = []

    /// The pages in each server's cache. A miss takes eight times as long.
    var cachedPages = 1
    var cacheLostAt = Double.infinity
    /// The first server is drained for three seconds from this time on.
    var restartAt = Double.infinity
    var trouble: Trouble?
    var outages: [Outage] = []
    var fault: Fault?
    /// The fault of the second server.
    var secondFault: Fault?
    /// The time that a page takes with a fault that delays it.
    var delay = 3.0
}

// MARK: random sites

extension Site {
    /// A healthy site.
    init(seed: UInt64) {
        self.init()
        var dice = Dice(seed: seed)
        drawTraffic(&dice)
        drawServers(&dice)
        drawIncidents(&dice)
        if users != nil, polls == 0 { isLimited = dice.chance(0.35) }
    }

    /// The same site with a fault, without the healthy site's incidents, and with clients who wait ten seconds.
    func having(_ fault: Fault) -> Site {
        var site = self
        site.fault = fault
        site.patience = 10
        site.seconds = min(seconds, 60)
        site.extras = []
        site.trouble = nil
        site.restartAt = .infinity
        return site
    }

    private mutating func drawTraffic(_ dice: inout Dice) {
        rate = dice.logUniform(0.2, 500)
        seconds = min(max(2_500 / rate, 15), 300)
        warmUp = seconds / 4
        isGRPC = dice.chance(0.12)
        spread = dice.uniform(0.2, 1)
        paths = dice.pick(.one, .few, .few, .many)
        posts = dice.uniform(0, 0.2)
        if !isGRPC, dice.chance(0.7) { files = dice.uniform(0.2, 0.85) }
        if !isGRPC, dice.chance(0.6) { redirects = dice.uniform(0, 0.3) }
        if !isGRPC, dice.chance(0.3) { users = max(5, Int(rate * 4)) }
        if dice.chance(0.25) { polls = dice.logUniform(0.005, 0.1) }
        if dice.chance(0.3) { broken = dice.logUniform(0.001, 0.05) }
        if dice.chance(0.5) { impatient = dice.uniform(0, 0.08) }
    }

    private mutating func drawServers(_ dice: inout Dice) {
        workers = dice.pick(1, 2, 2, 4, 8)
        balance = dice.chance(0.8) ? .roundRobin : dice.pick(.leastConnections, .random)
        hasFileServer = dice.chance(0.5)
        streamsPages = dice.chance(isGRPC ? 0.5 : 0.1)
        let threads = 1 << dice.below(7)
        let slowest = dice.pick(1, 1.3, 2, 3)
        let heaviest = dice.chance(0.3) ? dice.pick(2, 4, 10) : 1
        servers = (0..<dice.pick(2, 2, 2, 3, 3, 3, 4, 6, 10, 20)).map { _ in
            let weight = 1 + dice.below(heaviest)
            return Server(weight: weight, threads: threads * weight, slowdown: dice.uniform(1, slowest))
        }
        while pageAtUsualLoad < 0.02 {
            for index in servers.indices { servers[index].threads *= 2 }
        }
        page = min(dice.logUniform(0.01, 0.8), pageAtUsualLoad)
        isLimited = users == nil && polls == 0 && dice.chance(0.35)
    }

    private var threads: Double { Double(servers.reduce(0) { $0 + $1.threads }) }

    /// The time of a page at which the slowest server is 60% busy.
    private var pageAtUsualLoad: Double { 0.6 * threads / (rate * (1 - files) * (servers.map(\.slowdown).max() ?? 1)) }

    private mutating func drawIncidents(_ dice: inout Dice) {
        if dice.chance(0.25) { restartAt = dice.uniform(0, seconds / 2) }
        if dice.chance(0.25) {
            cachedPages = max(5, Int(rate * seconds / 25))
            cacheLostAt = restartAt.isFinite ? restartAt : dice.uniform(0, seconds / 2)
            page /= 3
        }
        if dice.chance(0.25) {
            let start = dice.uniform(0, seconds)
            trouble = Trouble(time: start..<start + dice.logUniform(2, 15), timesOut: dice.chance(0.5))
        }
        if dice.chance(0.5) {
            for _ in 0...dice.below(4) { extras.append((dice.uniform(0, seconds), .report, dice.logUniform(5, 60))) }
            // The user clicks again.
            let first = extras[0]
            if dice.chance(0.3) { for _ in 0..<2 { extras.append((first.time + dice.roll(), .report, first.work)) } }
            if extras.contains(where: { $0.work > 25 }), dice.chance(0.8) { serverTimeout = 90 }
        }
        if dice.chance(0.4) {
            let count = min(300, dice.logUniform(0.3, 4) * threads / page, 10 + 10 * rate)
            extras += repeatElement((dice.uniform(0, seconds), .page, page), count: Int(count))
        }
        if dice.chance(0.2) {
            for time in stride(from: 0, to: seconds, by: max(1, 2 / rate)) { extras.append((time, .brokenPage, page)) }
        }
    }
}

// MARK: requests

struct SiteRequest {
    enum Kind: UInt64 {
        case page, file, poll, report, brokenPage
    }

    let time: Double
    let kind: Kind
    /// The time that it takes an idle, healthy server of ordinary speed.
    let work: Double
    var status = 200
    var path: UInt64 = 0
    var method = Method.get
    var isDropped = false
    var meetsIdleClose = false
    var cacheKey = 0
    var user: UInt32 = 1
    var worker = 0
    var patience = 120.0
    /// A number between 0 and 1, for faults that hit some requests.
    var luck = 0.0
}

extension Site {
    func requests(seed: UInt64) -> [SiteRequest] {
        var dice = Dice(seed: ~seed)
        var requests = extras.map { SiteRequest(time: $0.time, kind: $0.kind, work: $0.work) }
        var time = -warmUp
        while true {
            time += dice.exponential(mean: (fault == .overload && time < 0 ? 4 : 1) / rate)
            guard time < seconds else { break }
            let draw = dice.roll()
            if draw < files {
                requests.append(SiteRequest(time: time, kind: .file, work: 0.002))
            } else if draw > 1 - polls {
                requests.append(SiteRequest(time: time, kind: .poll, work: min(25, dice.exponential(mean: 25))))
            } else {
                requests.append(SiteRequest(time: time, kind: .page, work: page * dice.factor(spread: spread)))
            }
        }
        requests.sort { $0.time < $1.time }
        for index in requests.indices { complete(&requests[index], &dice) }
        for index in requests.indices where requests[index].kind == .page && !isGRPC {
            if requests[index].method == .post, dice.chance(0.5) { requests[index].method = .put }
            if dice.chance(oneTimeLinks) { requests[index].path = StableHash.mix(~UInt64(index)) }
            requests[index].isDropped = dice.chance(dropped)
            requests[index].meetsIdleClose = dice.chance(idleCloses)
        }
        return requests
    }

    private func complete(_ request: inout SiteRequest, _ dice: inout Dice) {
        let kind = request.kind
        if kind == .file, dice.chance(0.3) { request.status = 304 }
        if kind == .page, dice.chance(redirects) { request.status = 302 }
        if kind == .brokenPage || kind == .page && dice.chance(broken) { request.status = 500 }
        var path = kind.rawValue
        if paths == .one, kind != .file {
            path = SiteRequest.Kind.page.rawValue
        } else if kind == .page {
            path = paths == .many && dice.chance(0.5) ? UInt64(dice.below(1 << 40)) : 100 + UInt64(pow(30, dice.roll()))
        }
        request.path = StableHash.mix(path)
        if isGRPC || kind == .page && dice.chance(posts) { request.method = .post }
        request.cacheKey = dice.below(cachedPages)
        if let users, kind != .brokenPage {
            // A user stays for about a minute.
            request.user = UInt32(2 + dice.below(users) + Int((request.time + warmUp) * Double(users) / 60))
        }
        request.worker = dice.below(workers)
        if kind != .report, kind != .poll { request.patience = dice.chance(impatient) ? 0.5 : patience }
        request.luck = dice.roll()
    }
}
