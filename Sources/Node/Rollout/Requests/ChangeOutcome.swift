// ChangeOutcome: the result of an operator's request, as text and as the JSON that `--json` prints. Pure.

package import NodeAdminAPI
import NodeSupport

package struct ChangeOutcome: Sendable {
    package enum Result: String, Sendable {
        /// Every reachable node uses the revision.
        case applied
        /// The revision is agreed, but a reachable node doesn't use it yet.
        case agreed
        /// All nodes already used the configuration.
        case unchanged
        /// Nothing changed.
        case refused, cancelled
        /// The quorum was lost before the cluster acknowledged the change.
        case unknown
        /// The result of a request other than apply and rollback.
        case done
    }

    var result: Result
    package var status = 200
    package var text: String
    /// The last agreed revision; 0: there is none.
    var revision: Int?
    package var inUse: [String] = []
    var notYetInUse: [String] = []
    var files: [String] = []
    package var plan: Plan?
    var canary: CanaryResult?

    package init(
        result: Result, status: Int = 200, text: String, revision: Int? = nil, inUse: [String] = [],
        notYetInUse: [String] = [], files: [String] = []
    ) {
        (self.result, self.status, self.text) = (result, status, text)
        (self.revision, self.inUse, self.notYetInUse) = (revision, inUse, notYetInUse)
        self.files = files
    }

    package var response: StatusResponse { StatusResponse(status, type: "application/json", body: json) }

    package var json: [UInt8] {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("ok", status < 300)
            writer.field("text", text)
            writer.field("result", result.rawValue)
            writer.field("revision", revision)
            for (name, list) in [("inUse", inUse), ("notYetInUse", notYetInUse), ("files", files)] {
                writer.array(name) { writer in for element in list { writer.element(element) } }
            }
            if let plan { writer.object("plan") { plan.write(to: &$0) } }
            if let canary {
                writer.object("canary") { writer in
                    writer.field("result", canary.name)
                    writer.field("text", canary.text)
                }
            }
        }
        return writer.bytes + [10]
    }
}

extension ChangeOutcome {
    package static let timedOut = ChangeOutcome(
        result: .unknown, status: 503, text: "the request didn't finish in time")

    init(nothingChanged problem: ChangeError, _ result: Result = .refused) {
        self.init(result: result, status: problem.status, text: "nothing changed: \(problem)")
    }

    init(_ problem: ChangeError) { self.init(result: .refused, status: problem.status, text: problem.description) }
}
