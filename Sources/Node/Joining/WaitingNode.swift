// WaitingNode: an admitted machine that the cluster's file doesn't list yet, because a cluster has an odd number of
// nodes. It polls the cluster, and starts as soon as the file lists it. This runs before any other part of the node
// exists.

import Glibc
import NodeBase
import NodeConfiguration
import Proxy

enum WaitingNode {
    private static let pauseMs: UInt32 = 1_000

    /// Blocks until this machine's node may start; returns at once if it isn't waiting.
    static func wait(in folder: NodeFolder) {
        guard let newcomer = folder.newcomer, case .success(let configuration) = Configuration.load(folder.file) else {
            // The node's start reports the file's errors.
            return
        }
        // The operator has added the node to the file manually.
        if configuration.index(of: newcomer.id) != nil { return folder.forgetNewcomer() }
        // PID 1 in a container ignores signals that have no handler.
        for number in [SIGTERM, SIGINT] { signal(number) { _ in _exit(0) } }
        var service = ServiceNotifier(now: Runtime.now())
        service.ready()
        service.tell("waiting to be added to the cluster")
        var (ticket, told): (UInt64, String?) = (0, nil)
        while true {
            let outcome = ask(configuration, Presence(newcomer, ticket: ticket), &service)
            if case .belongs(let file) = outcome.answer {
                do {
                    try folder.keep(file.others)
                    try folder.write(file.text, node: newcomer.id, newcomer: nil)
                    return
                } catch { tell("the cluster's file can't be written: \(error)", &told) }
            } else if case .waits(let next, let problem) = outcome.answer {
                ticket = next
                tell(problem.isEmpty ? "it waits for another machine to join" : problem, &told)
            } else {
                tell("no node of the cluster responds: \(outcome.problem)", &told)
            }
            usleep(pauseMs * 1_000)
        }
    }

    private static func tell(_ text: String, _ told: inout String?) {
        if told != text { Console.error("this node isn't in the cluster yet: \(text)") }
        told = text
    }

    /// Polls the nodes in order, so that all waiting machines end up at the same one.
    private static func ask(
        _ configuration: Configuration, _ presence: Presence, _ service: inout ServiceNotifier
    ) -> (answer: PresenceAnswer?, problem: String) {
        var problem = ""
        for node in configuration.nodes {
            service.elapse(now: Runtime.now(), isHealthy: true)
            do { return (try JoinCall.answer(to: presence, of: node, in: configuration), "") } catch {
                problem = "\(node.id): \(error)"
            }
        }
        return (nil, problem)
    }
}
