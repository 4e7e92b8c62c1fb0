// Components: the features of a node, in the order in which they get each event. A new feature is one line here.

func makeComponents(_ start: NodeStart, _ drivers: Drivers, _ outputs: Outputs) -> [Component] {
    makeFeatures(start, drivers, outputs) + makeObservers(start, drivers, outputs)
}

private func makeFeatures(_ start: NodeStart, _ drivers: Drivers, _ outputs: Outputs) -> [Component] {
    let (machine, dataPlane, scout, tasks) = (drivers.machine, drivers.dataPlane, drivers.scout, drivers.tasks)
    return [
        // Input comes first, so that the rest of the tick reacts to it.
        AdminPort(drivers.statusPort),
        Proposals(),
        Durability(drivers.storage),
        Scouting(scout),
        // Before anything steps the core: the first summary must not say that unrun checks pass.
        LeadershipChecks(scout, outputs.checks),
        Membership(start, machine, tasks, outputs.addresses),
        VIPs(start, drivers, outputs.vips),
        // Before `FenceControl`: a VIP on this machine would hide the route to it.
        Links(machine, outputs.links),
        FenceControl(machine, outputs.gateProblem),
        PortProbing(drivers, outputs.ports),
        PacketLoss(start, drivers, outputs.paths),
        FlakyServers(scout),
        Gateway(machine, outputs.reachesGateway),
        Platforms(tasks, outputs.platforms),
        LastNode(start, drivers),

        HandoverRequests(),
        Handover(drivers, outputs.move),
        FormerOwner(drivers, outputs.formerOwner),
        CanaryRouting(drivers, outputs.canaryPath),
        FlowSharing(drivers),

        Reload(start, drivers, outputs.reload),
        AddressLists(dataPlane, tasks),
        Restartability(drivers.installation, tasks),
        Documents(scout, drivers.clock),
        // It decodes the revision log for those after it.
        Revisions(drivers, outputs.revisions),
        OutdatedFiles(drivers),
        OperatorRequests(drivers),
        Joins(drivers),
        Rollouts(drivers),
        Examinations(drivers.inspectors, scout, tasks),
        Queries(drivers),
        PeerCalls(drivers),
        AgreedCertificates(drivers, outputs.certificates),
        CertificateRequests(tasks),
        Containers(start, drivers, outputs.containers),
        ContainerReports(drivers),
        Releases(drivers, outputs.sites),
        Publications(drivers),
        SessionTickets(now: start.now),
        Bans(dataPlane, tasks),
        // A session lease must not arrive before its server table, and the kernel's plan needs both.
        Servers(drivers, outputs.servers),
        Startup(dataPlane),
        Selections(dataPlane, outputs.selectionNumber),
        KernelForwarding(machine, outputs.kernel),
        ServerWatches(dataPlane, tasks, outputs.serverWatches),
        Deploys(scout, outputs.deploys),
        DeployRequests(machine),
        Names(scout, outputs.names),
        Overrides(),
        FormerServers(),
        Autoscaling(),
        Evacuations(drivers),
        EvacuationRequests(scout),
        // These three combine the outputs above.
        AbilityReports(drivers),
        Workers(dataPlane, outputs.workers),
        Fitness(),
        Elections(),
    ]
}

/// The components that report on the others, or clean up after them.
private func makeObservers(_ start: NodeStart, _ drivers: Drivers, _ outputs: Outputs) -> [Component] {
    [
        Telemetry(start.gossip, drivers.machine, outputs.telemetry),
        LastHour(start, drivers.reporter),
        MoveRecorder(),
        PresenceRecorder(start, drivers),
        TimelineRecorder(start, drivers),
        FailedRequests(drivers),
        // After the four that feed them.
        JournalKeeper(drivers, outputs.events),
        JournalKeeper(drivers, outputs.failedRequests),
        RequestSearches(drivers),
        Alerting(drivers),
        PeerDiagnosis(start.gossip, drivers),
        PeerStatusPorts(drivers.scout),
        RemovedNodes(drivers.scout),
        Disposal(drivers.tasks),
        Systemd(ServiceNotifier(now: start.now)),
        // Last, so that they see all events of the tick.
        Notifications(drivers.tasks),
        Reporting(drivers.reporter, drivers.statusPort),
    ]
}
