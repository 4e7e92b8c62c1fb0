// ClusterTests: whole clusters of real processes in network namespaces. The scenarios are in extensions by subject.

import Testing

/// Failover. The stories mostly wait, so this suite and the next run side by side, each with one cluster at a time.
@Suite(.serialized, .enabled(if: EndToEnd.canRun, EndToEnd.reason), .timeLimit(.minutes(5)))
struct ClusterTests {}

/// Commands, reloads, servers and hostile traffic.
@Suite(.serialized, .enabled(if: EndToEnd.canRun, EndToEnd.reason), .timeLimit(.minutes(5)))
struct OperationTests {}
