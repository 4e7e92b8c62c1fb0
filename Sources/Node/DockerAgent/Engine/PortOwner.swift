// PortOwner: tells whether a container listens on its port itself. In a shared network stack, any other container could.

import NodeNetlink
import NodeSupport
import Proxy

enum PortOwner {
    struct Doubt: Error { let text: String }

    /// The inodes of the sockets that listen at `address`, all of which the container holds.
    static func sockets(at address: SocketAddress, of known: Inspection) throws(Doubt) -> Set<UInt32> {
        let network = known.container.usesHostNetwork ? nil : known.run.process
        let listening = SocketInodes.listening(at: address, beside: network) ?? []
        guard let first = known.run.guest, let held = SocketInodes.held(by: "\(first)") else {
            throw Doubt(
                text: "it shares a network stack, and the agent can't see who listens on port \(address.port); "
                    + "give the agent CAP_SYS_PTRACE, and in a container also apparmor=unconfined")
        }
        var foreign = listening.subtracting(held)
        for process in Disk.names(in: "/proc") ?? [] where !foreign.isEmpty && belongs(process, to: known) {
            foreign.subtract(SocketInodes.held(by: process) ?? [])
        }
        guard !listening.isEmpty, foreign.isEmpty else {
            throw Doubt(
                text: "another program or container listens on port \(address.port) of its shared network stack; "
                    + "stop that one, or change the port")
        }
        return listening
    }

    /// Docker names a cgroup after its container. Processes from `docker exec` are in it too, but have another parent.
    private static func belongs(_ process: String, to known: Inspection) -> Bool {
        guard let groups = try? Disk().read("/proc/\(process)/cgroup", limit: 64 << 10) else { return false }
        return groups.firstRange(of: known.container.id.utf8) != nil
    }
}
