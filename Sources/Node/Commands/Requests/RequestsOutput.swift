// RequestsOutput: prints the responses of `triad requests`. Standard output gets only the table or the JSON lines.
// Standard error gets the remedies, and says what the result lacks.

import NodeAdminAPI
import NodeSupport
import Proxy

struct RequestsOutput {
    /// A follower of a busy node loses requests in every response, so the losses are added up for this long.
    private static let lossIntervalNs: UInt64 = 2_000_000_000

    private let search: RequestSearch
    private let asJSON: Bool
    private var table: RequestTable
    private var missing: Set<String> = []
    private var unreportedLosses = 0
    private var nextLossReportNs: UInt64 = 0

    init(_ search: RequestSearch, asJSON: Bool) {
        self.search = search
        self.asJSON = asJSON
        table = RequestTable(top: search.top)
    }

    /// Prints the only response.
    mutating func printAll(_ response: JSONValue) {
        let rows = response[search.top == nil ? "requests" : "top"].elements
        if !rows.isEmpty {
            print(rows)
        } else if !asJSON {
            Console.error(
                search.top == nil || search.filter != RequestSearch().filter
                    ? "no recent request matches" : "no requests in the last \(TopList.minutes) minutes")
        }
        let asksForCauses = search.filter.isFailedOnly || search.filter.id != nil || search.filter.status != nil
        if asksForCauses, !asJSON {
            let names = Set(rows.compactMap { $0["cause"].text })
            for cause in ErrorCause.allCases where names.contains(cause.name) {
                Console.error("\(cause.name): \(cause.remedy)")
            }
        }
        let omitted = response["omitted"].integer
        if omitted > 0 {
            Console.error("omitted \(StatusText.count(omitted, "older request")); add a filter to see them")
        }
        for note in response["notes"].elements.compactMap(\.text) where !asJSON { Console.error("note: \(note)") }
        reportNodes(response)
    }

    /// Prints a response of `--follow`; false if standard output is closed.
    /// - Parameter isTail: the response omits earlier requests on purpose.
    mutating func printNext(_ response: JSONValue, isTail: Bool) -> Bool {
        reportNodes(response)
        if !isTail { reportLosses(response["lost"].integer +| response["omitted"].integer) }
        return print(response["requests"].elements)
    }

    @discardableResult private mutating func print(_ rows: [JSONValue]) -> Bool {
        let lines = asJSON ? rows.map(JSONWriter.line) : table.lines(rows, nowMs: System.wallMilliseconds())
        return lines.isEmpty || Console.out(lines.joined(separator: "\n"))
    }

    private mutating func reportNodes(_ response: JSONValue) {
        if let warning = response["warning"].text { Console.error("warning: \(warning.printable)") }
        for entry in response["missing"].elements {
            guard let node = entry["node"].text, missing.insert(node).inserted else { continue }
            let copies = entry["hasCopies"].flag ? "; its failed ones are listed from a standby's copy" : ""
            Console.error("warning: the requests of \(node) are missing: \(entry["text"].text ?? "")\(copies)")
        }
        for node in response["nodes"].elements.compactMap(\.text) where missing.remove(node) != nil {
            Console.error("\(node) responds again")
        }
    }

    private mutating func reportLosses(_ count: Int) {
        unreportedLosses = unreportedLosses +| count
        let now = System.bootNanoseconds()
        guard unreportedLosses > 0, now >= nextLossReportNs else { return }
        Console.error(
            "warning: lost \(StatusText.count(unreportedLosses, "request")), counted before any filter, because they came "
                + "faster than this command read them; set log.access for a complete log")
        unreportedLosses = 0
        nextLossReportNs = now + Self.lossIntervalNs
    }
}
