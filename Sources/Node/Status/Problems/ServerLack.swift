// ServerLack: why a backend has no usable server, in the timeline's words. Pure.

struct ServerLack: Sendable, Equatable {
    /// An operator took all servers out of service.
    let isPlanned: Bool
    let text: String

    /// nil if a server in service isn't down, such as one that hasn't been checked yet.
    init?(_ servers: [BackendFact.Server]) {
        let inService = servers.filter { !$0.isOutOfService }
        guard inService.allSatisfy(\.isDown) else { return nil }
        let hasOthers = inService.count < servers.count
        let reason = inService.first { !$0.reason.isEmpty }.map { " (\($0.reason))" } ?? ""
        isPlanned = inService.isEmpty && hasOthers
        text =
            isPlanned
            ? "all servers were drained, evacuated or in maintenance"
            : "no server \(hasOthers ? "in service " : "")was up\(reason)"
    }
}
