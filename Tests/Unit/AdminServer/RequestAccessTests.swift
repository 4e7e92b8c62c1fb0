// RequestAccessTests: only the admin token and the status password open the recent requests, and only nearby
// networks read the status without them.

import Proxy
import Testing

@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeConfiguration

@Suite struct RequestAccessTests {
    @Test(arguments: [nil, "sesame"] as [String?], [nil, "ann"] as [String?])
    func theRouteFailsClosed(token: String?, user: String?) {
        let access = StatusAccess(token: token, user: user, password: user)
        let request = StatusRequest(method: "POST", path: "/admin/requests", keepsAlive: false)
        let scope = TokenScope(name: "ci", permissions: TokenScope.Permission.allCases)
        let callers: [StatusAccess.Caller] = [.anybody, .wrong, .replayed, .scoped(scope), .reader, .admin]
        let admitted = callers.filter {
            StatusRoute(request, access, caller: $0, from: nil) == .change(.search(RequestSearch()))
        }
        #expect(admitted == [.reader, .admin])
    }

    @Test func anonymousReadersMustBeNearby() throws {
        var access = StatusAccess(token: "sesame", peers: [try #require(SocketAddress("198.51.100.11:7946"))])
        func reads(_ address: String, _ path: String = "/metrics", as caller: StatusAccess.Caller = .anybody) -> Bool {
            let request = StatusRequest(method: "GET", path: path, keepsAlive: false)
            let client = SocketAddress(address: address, port: 1)
            if case .view = StatusRoute(request, access, caller: caller, from: client) { return true }
            return false
        }
        let nearby = ["10.1.1.1", "172.31.0.1", "192.168.1.1", "169.254.1.1", "100.127.0.1", "fd00::1", "fe80::1"]
        let distant = ["198.51.100.12", "172.32.0.1", "100.128.0.1", "2001:db8::1"]
        #expect((nearby + distant).filter { reads($0) } == nearby)
        #expect(reads("198.51.100.11") && reads(distant[0], "/health") && reads(distant[0], "/ready"))
        let scope = TokenScope(name: "ci", permissions: [])
        let callers: [StatusAccess.Caller] = [.wrong, .replayed, .scoped(scope), .admin]
        #expect(callers.filter { reads(distant[0], as: $0) } == [.scoped(scope), .admin])
        access.readers = [try #require(Network("2001:db8::/32"))]
        #expect((nearby + distant + ["198.51.100.11"]).filter { reads($0) } == ["2001:db8::1", "198.51.100.11"])
    }
}
