// CheckCommand: `triad check FILE`: is this configuration right, and if not, everything that is wrong with it.

import Node
import NodeBase
import NodeConfiguration

enum CheckCommand {
    static let command = Subcommand(
        name: "check", summary: "checks a configuration file: exit 0, or 1 with every problem on a line",
        positionals: [.init(name: "FILE", values: .file)],
        options: [.flag("platform", "asks the platform where it leads the VIPs, as this node would (vip.platform)")],
        details: [
            "A problem names its place and what would be right: FILE:LINE:COLUMN: path: what is wrong; what would be right.",
            "A warning, on standard error, names something that is valid and probably a mistake; the exit code stays 0.",
            "Key and token files are read too, and files are named that others than their owner can write.",
            "On a node, as root, it names ports that the machine's firewall closes, with the command that opens them.",
            "It also tests files and scripts as the systemd service will see them, and prints the drop-in that a hidden one needs.",
            "Nothing is started and no address is touched. With --platform the platform's program says where a VIP leads, and why it can't.",
        ],
        run: { arguments in run(arguments.required("FILE"), asksPlatform: arguments.has("platform")) })

    private static func run(_ file: String, asksPlatform: Bool) -> Int32 {
        switch Configuration.loadExplaining(file) {
        case .success(let configuration):
            let place = LocalFirewall.place(in: configuration)
            let warnings =
                configuration.warnings + configuration.advice + WritableFiles.problems(of: configuration)
                + LocalFirewall.problems(of: configuration, at: place) + VIPAdvice.problems(of: configuration)
                + PlatformCheck.problems(of: configuration, on: place?.node)
            for warning in warnings { Console.error(warning.asWarning) }
            // `systemctl reload` runs this inside the service, where a broken script must not block the reload.
            if !ServiceUnit.isOwn, place != nil || Disk.absolute(file).hasPrefix("/etc/triad/"),
                let service = ServiceCheck()
            {
                if let advice = service.advice {
                    Console.error(ConfigurationProblem(file: file, path: "", text: advice).asWarning)
                }
                let problems = service.problems(of: configuration)
                for problem in problems { Console.error(problem.description) }
                if !problems.isEmpty { return 1 }
            }
            Console.out("\(file): \(summary(configuration))")
            return !asksPlatform
                || ServiceCheck.becomeServiceUser() && PlatformCheck.ask(configuration, on: place?.node) ? 0 : 1
        case .failure(let problems):
            Console.error(problems.description)
            for warning in problems.warnings { Console.error(warning.asWarning) }
            return 1
        }
    }

    /// `ok: cluster web: 3 nodes, 1 VIP, 1 frontend, 1 backend, 5 servers; digest 0123456789abcdef`
    static func summary(_ configuration: Configuration) -> String {
        func count(_ number: Int, _ one: String) -> String { "\(number) \(one)\(number == 1 ? "" : "s")" }
        let servers = configuration.backends.reduce(0) { $0 + $1.servers.count }
        let parts = [
            count(configuration.nodes.count, "node"), count(configuration.vips.count, "VIP"),
            count(configuration.frontends.count, "frontend"), count(configuration.backends.count, "backend"),
            count(servers, "server"),
        ]
        return "ok: cluster \(configuration.cluster): \(parts.joined(separator: ", ")); digest \(configuration.digest)"
    }
}
