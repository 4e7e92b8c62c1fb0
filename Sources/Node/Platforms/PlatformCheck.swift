// PlatformCheck: what `triad check` says of the programs that move VIPs (`vip.platform`), and with `--platform`, what they say
// themselves: whether credentials and rights suffice, before a node needs them.

import Glibc
import NodeBase
package import NodeConfiguration
import NodeReport
import Proxy

package enum PlatformCheck {
    /// What the node couldn't run that this machine is; nil: it is none.
    package static func problems(of configuration: Configuration, on node: Int?) -> [ConfigurationProblem] {
        guard configuration.hasPlatform, let node,
            !configuration.nodes[node].votesOnly
        else { return [] }
        let programs = Set(configuration.vips.compactMap(\.platform)).sorted()
        let missing = programs.filter { access($0, X_OK) != 0 }.map {
            "\($0) is missing or not executable on this machine, so the platform can't route a VIP here"
        }
        let open = programs.map(configuration.credentials).filter { file in
            var facts = stat()
            return stat(file, &facts) == 0 && facts.st_mode & 0o044 != 0
        }.map { "the credentials in \($0) are readable by other users: chmod 600 \($0)" }
        return (missing + open).map {
            ConfigurationProblem(file: configuration.file, position: nil, path: "vip.platform", text: $0)
        }
    }

    /// Asks each program, as this machine's node would, where the VIP leads. Programs that can also try whether they may move it, find
    /// TRIAD_CHECK=1.
    /// - Parameter place: the node that this machine is, as far as its addresses tell.
    /// - Returns: whether all is well.
    package static func ask(_ configuration: Configuration, on place: Int?) -> Bool {
        guard configuration.hasPlatform else {
            let example = "vip: { …, platform: \"\(Configuration.VIP.platformExample)\" }"
            Console.error("\(configuration.file): no VIP has a platform; add one: \(example)")
            return false
        }
        let named = Environment.variable("TRIAD_NODE").flatMap { configuration.index(of: $0) }
        let node = named ?? place
        if node == nil {
            Console.error("warning: this machine is not a node in the configuration; run this check on each node")
        }
        var isWell = true
        let programs = configuration.platformPrograms(on: node, inherited: Environment.all)
        for (vip, program) in zip(configuration.vips, programs) {
            guard var program else { continue }
            program.environment.append("TRIAD_CHECK=1")
            switch program.ask(.look, within: AddressCourse.Limit.call) {
            case .leads(let place, let remark):
                Console.out("\(vip.host): \(program.path) reports that the platform routes it \(place.report().place)")
                if !remark.isEmpty {
                    Console.error("\(vip.host): \(remark)")
                    isWell = false
                }
            case .refused(let why):
                Console.error("\(vip.host): \(why)")
                isWell = false
            case .accepted: break
            }
        }
        return isWell
    }
}
