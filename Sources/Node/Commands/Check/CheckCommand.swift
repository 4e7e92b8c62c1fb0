// CheckCommand: `triad check FILE` validates a configuration and prints all of its errors.

import Glibc
import NodeConfiguration
import NodeFirewall
import NodeRollout
package import NodeSupport
import Proxy

package enum CheckCommand {
    package static let command = Subcommand(
        name: "check", summary: "validate a configuration file and list its errors",
        positionals: [.init(name: "FILE", values: .file)],
        options: [
            .flag("platform", "also query the cloud API for the node that each VIP is routed to (vip.platform)"),
            .flag("dns", "also create, read and delete a test record in each zone, with the credentials of acme.dns"),
            .flag("alerts", "also send a test message to each destination of alerts, and request its heartbeat URL"),
        ],
        details: [
            "Each error is one line: FILE:LINE:COLUMN: KEY: problem; remedy. The exit code is 1 if there are errors.",
            "Warnings about settings that are valid but probably mistakes go to standard error and don't change the exit code.",
            "The command also reads key and token files, and warns of files that group or others can write.",
            "Run as root on a node, it lists the ports that the local firewall blocks, with the command that opens them.",
            "It tests files and scripts as the systemd service will see them, and prints a drop-in for any that the service can't access.",
            "It starts no node and changes no address.",
        ],
        run: { run($0.required("FILE"), has: $0.has) })

    /// Loads a file that an operator names. On a node, a copy of the configuration uses the node's files, as it will after
    /// `triad apply`.
    static func load(_ file: String) -> Result<Configuration, ConfigurationProblems> {
        // Inside the systemd service, this check precedes each reload.
        var reader = ConfigurationReader(file: file, for: ServiceUnit.isOwn ? .reload : .check) {
            Environment.variable($0)
        }
        reader.readPath = { path in
            installedPath(for: path, namedIn: file).flatMap { Disk.mode(of: $0) == nil ? nil : $0 } ?? path
        }
        return reader.read().explained(by: reader.namedFiles).mapError { explainingDenials($0, in: file) }
    }

    /// Where a node has a file that is missing beside the configuration.
    private static func installedPath(for path: String, namedIn file: String) -> String? {
        guard Disk.mode(of: path) == nil else { return nil }
        return Disk.relative(path, to: Disk.parent(of: file)).map { "\(ServiceCheck.configurationFolder)/\($0)" }
    }

    /// The node may have a file that this user can't see. The usual advice, to create it, would replace a key in use.
    private static func explainingDenials(_ problems: ConfigurationProblems, in file: String) -> ConfigurationProblems {
        var explained = problems
        for (index, problem) in problems.all.enumerated() {
            guard let path = problem.unreadableFile, let installed = installedPath(for: path, namedIn: file) else {
                continue
            }
            guard access(path, F_OK) != 0, errno == ENOENT else { continue }
            do throws(DiskError) { try Disk.requireAccess(installed, R_OK) } catch {
                guard error.code == EACCES else { continue }
                explained.all[index].text = "\(path) doesn't exist here. If its name is right: \(error.explained)"
            }
        }
        return explained
    }

    private static func run(_ file: String, has: (_ flag: String) -> Bool) -> Int32 {
        switch load(file) {
        case .success(let configuration):
            let localNode = LocalFirewall.localNode(in: configuration)
            let warnings =
                configuration.warnings + configuration.advice + WritableFiles.problems(of: configuration)
                + LocalFirewall.problems(of: configuration, at: localNode) + VIPAdvice.problems(of: configuration)
                + PlatformCheck.problems(of: configuration, on: localNode?.node)
            let unrouted = localNode.map { VIPAdvice.missingRouter(in: configuration, node: $0.node) } ?? []
            for warning in warnings + unrouted { Console.error(warning.asWarning) }
            let isNode = localNode != nil || Disk.absolute(file).hasPrefix(ServiceCheck.configurationFolder)
            // `systemctl reload` runs this inside the service, where a broken script must not block the reload.
            let service = isNode && !ServiceUnit.isOwn ? ServiceCheck() : nil
            var needed = configuration
            if let localNode, configuration.nodes[localNode.node].votesOnly {
                needed.source.namedFiles.removeAll(where: \.isForOwners)
            }
            if let service, !passes(needed, as: service) { return 1 }
            Console.out("\(file): \(summary(configuration))")
            if has("platform") || has("alerts"), service == nil, !ServiceCheck.becomeServiceUser() { return 1 }
            let launcher = service?.launcher
            if has("platform"), !PlatformCheck.ask(configuration, on: localNode?.node, launcher: launcher) { return 1 }
            if has("alerts"), !AlertsCheck.passes(configuration, on: localNode?.node, launcher: launcher) { return 1 }
            return !has("dns") || ServiceCheck.becomeServiceUser() && DNSProviderCheck.passes(configuration) ? 0 : 1
        case .failure(let problems):
            Console.error(problems.description)
            for warning in problems.warnings { Console.error(warning.asWarning) }
            return 1
        }
    }

    /// Prints what the systemd service would find wrong.
    private static func passes(_ configuration: Configuration, as service: ServiceCheck) -> Bool {
        let (errors, warnings) = service.problems(of: configuration)
        let advice = service.advice.map { [ConfigurationError(file: configuration.file, path: "", text: $0)] } ?? []
        for line in (advice + warnings).map(\.asWarning) + errors.map(\.description) { Console.error(line) }
        return errors.isEmpty
    }

    /// `ok: cluster web: 3 nodes, 1 VIP, 1 frontend, 1 backend, 5 servers; digest 0123456789abcdef`
    static func summary(_ configuration: Configuration) -> String {
        func count(_ number: Int, _ one: String) -> String { "\(number) \(one)\(number == 1 ? "" : "s")" }
        let servers = configuration.backends.reduce(0) { $0 + $1.servers.count }
        var parts = [count(configuration.nodes.count, "node"), count(configuration.vips.count, "VIP")]
        if !configuration.frontends.isEmpty {
            let sites = configuration.backends.count(where: \.servesFiles)
            parts.append(count(configuration.frontends.count, "frontend"))
            parts.append(count(configuration.backends.count, "backend") + (sites > 0 ? " (\(sites) with files)" : ""))
            if sites == 0 || sites < configuration.backends.count { parts.append(count(servers, "server")) }
        }
        let checks = configuration.leadership.checks.count
        if checks > 0 { parts.append(count(checks, "leadership check")) }
        let clientCAs = configuration.frontends.compactMap { $0.settings.tls?.clientCertificates.caBundle }
        let lists = Set(clientCAs.flatMap(\.revocationFingerprints))
        if !clientCAs.isEmpty { parts.append(count(lists.count, "revocation list")) }
        return "ok: cluster \(configuration.cluster): \(parts.joined(separator: ", ")); digest \(configuration.digest)"
    }
}
