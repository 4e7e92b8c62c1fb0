// Problem+Kind: the kinds of problems. Their names are a public interface: add, never rename. Texts and levels stay beside
// the facts.

extension Problem {
    package enum Kind: String, Sendable, CaseIterable {
        // The VIP
        case vipUnowned, vipContested, vipImpaired, vipMisrouted, vipsDiffer, cannotOwnVIP, platformUnready, noGate
        case offLink, portBlocked, portPartlyBlocked, portSuspect, cannotProbe
        // The cluster
        case noQuorum, forced, servesAlone, cannotServeAlone, changesBlocked, clocksDiffer, foundersAwaited
        case membersChanging, membersDiffer, notAMember, joinIncomplete, removedNodeRuns, duplicateNode
        case releaseTooOld, evacuationOverdue, clusterDivided
        // The network between the nodes
        case nodeUnreachable, nodeFlapping, gossipIndirect, gossipUnsendable, gossipRejected, gossipUnheard
        case strangeGossip, keyDiffers, notANeighbour, statusPortUnreachable, addressLost, cannotListen
        case newAddressUnreachable
        // A node's fitness
        case nodeUnfit, checkFails, checksFlapping, ownerFailsCheck, backendsUnreachable, abilityMissing, packetLoss
        case cpuShort, cpuStolen
        // A node's disk and processes
        case stateUnwritable, stateMissing, stateDiffers, diskSlow, diskNearlyFull, journalUnwritable
        case accessLogLossy, notifyFails, quarantined, cannotSendEchoes, lookupFails, crashLoop
        // The configuration
        case fileRejected, fileInvalid, configurationDiffers, revisionDrift, revisionUnused, restartNeeded
        case cannotRestart, restartLosesChanges, restartLosesDNSCredentials, restartLosesAlertURLs, binaryReplaced
        case addressListInvalid, addressListUnsaved, fileOutdated
        // Frontends
        case frontendFull, frontendStalled, notAccepting, handshakesFail, oneClientCannotConnect, rulesRefuse
        case loginsDenied, loginServiceFails, requestsMalformed, sourcesRefused, proxyUnlisted
        // Backends
        case backendFails, backendDegraded, oneClientFails, only4xx, serversFail, serverSlow, serverAvoided
        case retriesHideErrors, failingOpen, panic, healthUnknown, serversExpectHTTPS, redirectLoop, selectionFails
        case autoscalingPaused, deployStuck, nothingPublished, releaseMissing
        // Containers
        case dockerHostOutdated, containerUnserved, siteUnserved
        // Certificates
        case certificateRefused, certificateDue, certificateUnusable, certificateUndecryptable, certificatesRejected
        case oldKeyInUse, orderFails, challengeRecordLeft, revocationsOutdated, dnsCredentialsInvalid
        case dnsCredentialsDiffer
        // Forwarding in the kernel
        case cannotForward, forwardingImpaired, conntrackFull, flowsUnstored, flowsAtLimit, flowsLag
        // Alerts
        case deliveryFails, alertsUnusable, alertURLsDiffer, heartbeatFails
        /// A node has more problems than fit into its datagrams.
        case listShortened
        /// Only in stored alerts and events.
        case oldNodesLimitSite, ordersOnHold
        /// From a later version, which has more kinds, or from alerts that were saved without one.
        case other

        private static let names = Dictionary(uniqueKeysWithValues: allCases.map { ($0, $0.hyphenated) })
        private static let byName = Dictionary(uniqueKeysWithValues: allCases.map { ($0.name, $0) })

        package init(name: String) { self = Self.byName[name] ?? .other }

        /// For metrics, JSON, datagrams and files: `node-unreachable`, `cannot-own-vip`.
        package var name: String { Self.names[self] ?? rawValue }

        private var hyphenated: String {
            rawValue.replacing(/URLs|DNS|[A-Z][a-z]+|[A-Z]+$|4xx|[A-Z]/) { "-\($0.output.lowercased())" }
        }
    }
}
