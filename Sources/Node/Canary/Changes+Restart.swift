// Changes+Restart: `triad restart` for one node. The command asks for one after the other (RestartCommand).
//
//   its program can be run ──▶ it hands over, drains and begins anew ──▶ it is there again, ready, with all that was agreed ──▶ clients try it
//
// A node begins anew in place, as the same process (CLinux, Faults.h): with or without a service, and with the same arguments.

import CLinux
import Glibc
import Gossip
import NodeBase
import Proxy

extension Changes {
    private enum Patience {
        /// Beside the drain.
        static let returnMs = 60_000
        static let lookMs: UInt32 = 200
        /// A node that has just started doesn't know which node it last promised the VIP, and may delay the next move.
        static let settlingUs: UInt32 = 2_000_000
    }

    /// - Parameter body: `{"node": "n2", "tries": true}`; without a node this one, which answers before it begins.
    func restart(_ body: [UInt8]) throws -> String {
        let json = JSONValue(JSON5.parse(body).value)
        let (snapshot, node) = (snapshot, json["node"].text ?? snapshot.node)
        guard snapshot.configuration.index(of: node) != nil else {
            let known = snapshot.configuration.memberNames
            throw ChangeProblem(status: 404, description: "there is no node \(node); there are \(known)")
        }
        let gone = snapshot.peers.filter { !$0.isAlive && $0.id != node }.map(\.id)
        if !gone.isEmpty {
            throw ChangeProblem(
                description:
                    "\(gone.listed) isn't there: without \(node), too, nobody could own the VIP. Bring it back first")
        }
        do throws(NodeProblem) {
            var program = try consult(node, .program)
            let version = program.string(limit: 64)
            if node == snapshot.node {
                trial.restart()
                return "\(node) restarts with triad \(version)"
            }
            _ = try consult(node, .restart)
        } catch {
            throw ChangeProblem(description: "nothing was restarted: \(node): \(error)")
        }
        let version = try awaitReturn(of: node, snapshot)
        usleep(Patience.settlingUs)
        let outcome = json["tries"].flag ? "; \(try tryProgram(on: node).text)" : ""
        return "\(node) runs triad \(version)\(outcome)"
    }

    /// - Returns: the version that it runs now.
    private func awaitReturn(of node: String, _ before: NodeSnapshot) throws(ChangeProblem) -> String {
        let boot = before.peers.first { $0.id == node }?.boot
        let drainMs = before.configuration.timeouts.drain.wholeMilliseconds
        var problem = "it doesn't answer"
        let version = wait(drainMs + Patience.returnMs, everyMs: Patience.lookMs) { [self] () -> String? in
            guard let now = snapshot.peers.first(where: { $0.id == node }), now.isAlive, now.boot != boot,
                var reader = try? consult(node, .standing)
            else { return nil }
            let (unready, version, index) = (reader.string(limit: 4_096), reader.string(limit: 64), reader.varint())
            if reader.failed { return nil }
            // What keeps all nodes from serving isn't its fault.
            problem = trial.facts.unready == nil ? unready : ""
            return problem.isEmpty && index >= trial.facts.index ? version : nil
        }
        if let version { return version }
        throw ChangeProblem(
            description:
                "\(node) isn't back as it should be (\(problem)); its journal says why. The other nodes go on as they are"
        )
    }
}

extension Runtime {
    /// The stopped process becomes the program that stands in its file's place. Returns only when that can't be.
    func beginAnew() {
        // Two fences of one node must not meet.
        for _ in 0..<2_000 {
            guard let process = fence?.process, !FenceSystem.reap(process) else { break }
            usleep(1_000)
        }
        clinux_begin_anew(ProgramFile.path)
    }
}
