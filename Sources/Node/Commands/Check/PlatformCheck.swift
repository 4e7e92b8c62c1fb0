// PlatformCheck: the part of `triad check` that verifies the scripts in `vip.platform`. With `--platform` it also runs
// them, to test credentials and permissions before a failover needs them.

import Glibc
package import NodeConfiguration
import NodePlatform
import NodeSupport
import Proxy

package enum PlatformCheck {
    /// Reports missing scripts and exposed credentials. `node` is this machine's index; nil if it isn't a node.
    package static func problems(of configuration: Configuration, on node: Int?) -> [ConfigurationError] {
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
            ConfigurationError(file: configuration.file, position: nil, path: "vip.platform", text: $0)
        }
    }

    /// Runs each script's `where` as this machine's node would. TRIAD_CHECK=1 tells the script to also test whether it
    /// may move the VIP.
    /// - Parameters:
    ///   - place: the index of the node that has this machine's address, if any.
    ///   - launcher: the `systemd-run` command that imitates the service; nil if the service isn't installed.
    /// - Returns: whether all checks passed.
    package static func ask(_ configuration: Configuration, on place: Int?, launcher: [String]?) -> Bool {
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
        // The service has none of the operator's files, such as ~/.aws.
        let inherited = launcher == nil ? Environment.all.filter { !$0.hasPrefix("HOME=") } + ["HOME=/nonexistent"] : []
        let programs = configuration.platformPrograms(on: node, inherited: inherited)
        for (vip, program) in zip(configuration.vips, programs) {
            guard var program else { continue }
            program.environment.append("TRIAD_CHECK=1")
            if let launcher { program.launcher = launcher + program.environment.map { "--setenv=\($0)" } }
            switch program.ask(.locate, within: PlatformRouting.Limit.call) {
            case .leads(let place, let remark):
                // Scripts look for "leads it here".
                Console.out(
                    "\(vip.host): \(program.path) reports that the platform's route leads it \(place.report().destinationText)"
                )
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
