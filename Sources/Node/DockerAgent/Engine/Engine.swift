// Engine: a client of Docker's API that sends only GET requests. Its calls block.

import Glibc
import NodeAdminAPI
import NodeHTTPClient
import NodeSupport
import Proxy

struct Engine: Sendable {
    /// The engine has no such object, or a socket proxy hides it.
    struct Unavailable: Error, CustomStringConvertible {
        let status: Int
        let description: String
    }

    static let standard = "unix:///var/run/docker.sock"
    /// The latest API version whose specification this code follows.
    private static let latest = [1, 56]
    static let timeoutMs = 20_000
    private static let bytesMax = 64 << 20

    let location: String
    /// Such as `/v1.44`.
    private var version = ""
    /// Its networks are in a namespace of their own. On the host, their addresses may belong to anything else.
    private(set) var isRootless = false

    init(_ location: String) throws(UsageError) {
        self.location = location
        let isEncrypted = Environment.variable("DOCKER_TLS_VERIFY")?.isEmpty == false
        guard
            location.hasPrefix("unix://") || !isEncrypted && ["tcp://", "http://"].contains(where: location.hasPrefix)
        else {
            throw UsageError(
                "DOCKER_HOST=\(location.printable): run the agent on the engine's machine, with unix://PATH, or tcp://ADDRESS:PORT without TLS"
            )
        }
    }

    /// Chooses an API version. An engine that restarts may support other ones.
    mutating func negotiate() throws {
        version = ""
        let engine = try get("/version")
        version = "/v\(try Self.version(of: engine))"
        isRootless = engine["Components"].elements.contains { $0["Name"].text == "rootlesskit" }
        if isRootless { return }
        // Older engines say it only here, where a socket proxy may deny access.
        do {
            isRootless = try get("/info")["SecurityOptions"].elements.contains { $0.text == "name=rootless" }
        } catch is Unavailable {}
    }

    /// Whether the error means that the engine runs, but behind a new socket that this process can't open.
    func isSocketStale(after error: any Error) -> Bool {
        guard location.hasPrefix("unix://"), (error as? HTTPError)?.isRefused == true else { return false }
        return StaleSocket.hasSuccessor(location)
    }

    static func version(of engine: JSONValue) throws(HTTPError) -> String {
        func numbers(_ key: String) -> [Int] { (engine[key].text ?? "").split(separator: ".").compactMap { Int($0) } }
        let (oldest, newest) = (numbers("MinAPIVersion"), numbers("ApiVersion"))
        guard newest.count == 2 else {
            throw HTTPError(description: "it reports no API version; is it a Docker engine?")
        }
        let wanted = latest.lexicographicallyPrecedes(oldest) ? oldest : latest
        return (newest.lexicographicallyPrecedes(wanted) ? newest : wanted).map(String.init).joined(separator: ".")
    }

    func get(_ path: String) throws -> JSONValue { try response(to: path, on: try send(path)) }

    /// - Returns: the socket on which the response will arrive.
    func send(_ path: String) throws(HTTPError) -> Int32 {
        let descriptor = try connect()
        _ = System.write(descriptor, request(path), from: 0)
        return descriptor
    }

    /// Closes the socket.
    func response(to path: String, on descriptor: Int32) throws -> JSONValue {
        let response = try HTTPCall(timeoutMs: Self.timeoutMs, bodyBytesMax: Self.bytesMax).send(
            [], on: descriptor, deadline: System.deadline(afterMs: Self.timeoutMs))
        let json = JSONValue(JSON5.parse(response.body, bytesMax: Self.bytesMax, valuesMax: Self.bytesMax).value)
        if response.status == 200, !json.isMissing { return json }
        let text =
            "GET \(path.prefix(32)) got status \(response.status)\(json["message"].text.map { ": \($0)" } ?? ", without JSON")"
        if [401, 403, 404].contains(response.status) { throw Unavailable(status: response.status, description: text) }
        throw HTTPError(description: text)
    }

    /// Returns once the engine has responded, so that a list made afterwards misses no change.
    func subscribe() throws(HTTPError) -> EventStream {
        let stream = EventStream(descriptor: try send("/events"))
        Self.wait(stream.descriptor, for: POLLIN)
        return stream
    }

    private func request(_ path: String) -> [UInt8] {
        clientRequest(version + path, host: "docker", [("User-Agent", "triad")])
    }

    /// Opens the socket by its path each time, because a restarted engine replaces it.
    private func connect() throws(HTTPError) -> Int32 {
        let place = String(location.drop { $0 != "/" }.dropFirst(2))
        do throws(SystemError) {
            if location.hasPrefix("unix://") { return try UnixSocket.connect(place) }
            guard let address = try? StatusURL(place.contains(":") ? place : "\(place):2375").addresses.first else {
                throw SystemError(call: "connect", code: ENXIO)
            }
            let descriptor = try System.connecting(to: address)
            Self.wait(descriptor, for: POLLOUT)
            let code = System.pendingError(descriptor)
            if code == 0 { return descriptor }
            System.close(descriptor)
            throw SystemError(call: "connect", code: code)
        } catch {
            let remedy = error.code == EACCES ? "run the agent as root" : "start Docker, or set DOCKER_HOST"
            throw HTTPError(
                description: "\(System.explain(error.code).lowercased()); \(remedy)",
                isRefused: error.code == ECONNREFUSED)
        }
    }

    /// - Returns: false after the timeout.
    @discardableResult
    static func wait(_ descriptor: Int32, for events: Int32, timeoutMs: Int = 1_000) -> Bool {
        var entry = pollfd(fd: descriptor, events: Int16(events), revents: 0)
        return poll(&entry, 1, Int32(clamping: timeoutMs)) > 0
    }
}

extension System {
    /// A TCP socket on which a connection attempt has begun.
    static func connecting(to address: SocketAddress) throws(SystemError) -> Int32 {
        let descriptor = try socket(address.family, SOCK_STREAM.rawValue)
        let code = connect(descriptor, address)
        if code == 0 { return descriptor }
        close(descriptor)
        throw SystemError(call: "connect", code: code)
    }
}
