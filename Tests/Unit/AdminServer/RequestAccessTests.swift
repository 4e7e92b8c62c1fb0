// RequestAccessTests: only the admin token and the status password open the recent requests.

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
        let admitted = callers.filter { StatusRoute(request, access, caller: $0) == .change(.search(RequestSearch())) }
        #expect(admitted == [.reader, .admin])
    }
}
