// StateFile: the binary files in a node's data directory. `FileGuard` can't search them for secrets, so it knows them
// by name.

package enum StateFile: String, CaseIterable {
    case events, keyring, survivor
    case failedRequests = "failed-requests"
    case openAlerts = "open-alerts"
    case lastRun = "last-run"
    case lastGoodCertificates = "last-good-certificates"

    package func path(in directory: String) -> String { "\(directory)/\(rawValue)" }
}
