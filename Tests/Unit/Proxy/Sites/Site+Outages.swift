// Site+Outages: small sites on which much goes wrong at once, with all the keys that decide where a request goes.

@testable import Proxy

/// A time in which a server fails its health check.
struct Outage {
    enum Kind {
        case refuses
        /// Connections time out, and requests on open ones get no response.
        case unreachable
        case hangs
        /// It reads each request, and then closes the connection.
        case crashes
        /// As a published port of Docker does without its application.
        case closesUnread
        /// Every connection looks like one that was closed while idle, as HTTP/2 allows.
        case resetsStreams
        /// The server itself works.
        case checkBreaks, checkSaysNo

        var endsConnections: Bool { self == .refuses || self == .closesUnread }
    }

    let server: Int
    let time: Range<Double>
    let kind: Kind
}

extension Site {
    init(troubledBy seed: UInt64) {
        self.init()
        var dice = Dice(seed: seed)
        warmUp = 3
        rate = dice.logUniform(8, 60)
        workers = dice.pick(1, 2, 4)
        balance = dice.pick(.roundRobin, .roundRobin, .roundRobin, .leastConnections, .random, .hash, .first)
        paths = dice.pick(.few, .many)
        let threads = dice.pick(1, 2, 4, 8)
        servers = Array(repeating: Server(threads: threads), count: dice.pick(1, 2, 2, 3, 4))
        page = min(dice.uniform(0.2, 1.2) * Double(threads * servers.count) / rate, 0.4)
        if dice.chance(0.3) { servers.append(Server(threads: dice.pick(1, threads), isBackup: true)) }
        drawKeys(&dice)
        drawClients(&dice)
        drawOutages(&dice)
    }

    private mutating func drawKeys(_ dice: inout Dice) {
        isLimited = dice.chance(0.7)
        serverTimeout = dice.pick(3, 30)
        queueTimeout = dice.pick(1, 5)
        retries = dice.pick(0, 1, 2, 2, 2, 4)
        keepsAlive = dice.chance(0.6)
        if dice.chance(0.7) { checkDelay = dice.uniform(0.3, 3) }
        if dice.chance(0.3) { serverWait = dice.pick(2, 10) }
        if dice.chance(0.2) { outlier = OutlierSettings(errors: 3, countsStatus: dice.chance(0.5)) }
    }

    private mutating func drawClients(_ dice: inout Dice) {
        posts = dice.uniform(0, 0.4)
        patience = dice.pick(2, 10, 60)
        impatient = dice.uniform(0, 0.1)
        oneTimeLinks = dice.uniform(0, 0.1)
        if dice.chance(0.5) { users = dice.pick(5, 40) }
        bindsConnections = users != nil && dice.chance(0.15)
        if dice.chance(0.3) { broken = 0.02 }
        if dice.chance(0.3) { dropped = 0.02 }
        if dice.chance(0.5) { idleCloses = 0.02 }
        // One user's burst, and a few long requests.
        if dice.chance(0.3) { extras = Array(repeating: (dice.uniform(0, 10), .page, page), count: 40) }
        if dice.chance(0.3) { extras += (0..<3).map { _ in (dice.uniform(0, 10), .report, dice.uniform(2, 10)) } }
    }

    private mutating func drawOutages(_ dice: inout Dice) {
        if dice.chance(0.3) { fault = dice.pick(.errors, .someErrors, .lateErrors, .pauses, .slowPages) }
        if dice.chance(0.15) { restartAt = dice.uniform(0, 10) }
        for start in [dice.uniform(0, 3), dice.uniform(10, 13)] where dice.chance(0.75) {
            let time = start..<start + dice.uniform(0.3, 7)
            let kind: Outage.Kind = dice.pick(
                .refuses, .refuses, .unreachable, .hangs, .hangs, .crashes, .closesUnread, .resetsStreams, .checkBreaks,
                .checkSaysNo)
            // A backup matters only when all other servers fail.
            let hitsAll = dice.chance(servers.contains(where: \.isBackup) ? 0.8 : 0.3)
            let affected = hitsAll ? servers.indices.filter { !servers[$0].isBackup } : [dice.below(servers.count)]
            outages += affected.map { Outage(server: $0, time: time, kind: kind) }
        }
    }

    func outage(of server: Int, at time: Double) -> Outage? {
        outages.first { $0.server == server && $0.time.contains(time) }
    }

    func settings(isAdaptive: Bool) -> BackendSettings {
        var timeouts = ProxyTimeouts()
        timeouts.queueMs = Int(queueTimeout * 1_000)
        timeouts.connectMs = Int(connectTimeout * 1_000)
        timeouts.serverMs = Int(serverTimeout * 1_000)
        var settings = BackendSettings(name: "site", balance: balance)
        settings.timeouts = timeouts
        settings.isAdaptive = isAdaptive
        settings.retries.max = retries
        settings.serverWaitMs = Int(serverWait * 1_000)
        settings.outlier = outlier
        if users != nil { settings.stickCookie = StickCookie(name: "srv", keys: [StickKey(secret: Array(0..<32))]) }
        return settings
    }

    /// The longest time to the head of a response: each attempt may use up each timeout.
    var longestWait: Double { Double(retries + 1) * (queueTimeout + connectTimeout + serverTimeout) + serverWait + 1 }
}
