// PublishFailure: why `triad publish` ended without a result from the cluster.

import NodeSupport

struct PublishFailure: Error, Equatable, CustomStringConvertible {
    let description: String
    /// The cluster may have made the change all the same.
    let isResultUnknown: Bool

    init(_ description: String, isResultUnknown: Bool = false) {
        self.description = description
        self.isResultUnknown = isResultUnknown
    }

    init(file: String, _ problem: String) { self.init("\(file.printable) \(problem)") }

    /// - Parameter code: errno.
    init(reading file: String, code: Int32) {
        self.init(file: file, "can't be read: \(DiskError(call: "open", path: file, code: code).readingProblem)")
    }
}
