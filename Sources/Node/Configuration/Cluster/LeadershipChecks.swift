// LeadershipChecks: the checks that each node runs against its own machine (`leadership.checks`).

import NodeSupport
package import Proxy

extension Configuration {
    package struct LeadershipCheck: Sendable, Equatable {
        /// The results of all checks fit into one datagram.
        static let countMax = 8

        package var name = ""
        /// Empty for a check that has a `type`.
        package var command: [String] = []
        /// Where a check with a `type` connects.
        package var address = SocketAddress.unspecified
        /// A command uses only the interval, the timeout and the counts.
        package var probe = ProbeSettings(timeout: .seconds(1))
        var tls = CheckTLS.automatic

        /// The keys for the manual. `readingTable` adds those of the check types.
        static let keyTable = KeyTable(
            "leadership.checks[]",
            """
            A check that each node runs against its own machine. It has a `command`, or a `type` and an `address`. A
            `type` takes the same keys as in `backends[].check`, such as `path`, `expect` and `tls`.
            """, ProbeSettings(timeout: .seconds(1))
        ) {
            Key("name", elsewhere: "NAME", "The name of the check in the status and the metrics.", onChange: .harmless)
                .required("a name for the check: name: \"dns\"")
            Key(
                "command", elsewhere: commandForm.syntax, files: .command,
                """
                The absolute path of a command, and its arguments. The check passes if it exits with 0. It runs without a
                shell, without capabilities and without the node's secrets.
                """, onChange: .trial)
            ProbeSettings.keyTable.keys.filter { $0.name == "type" }
            Key(
                "address", elsewhere: "IP:PORT", "Where a check with a `type` connects, such as `\"127.0.0.1:80\"`.",
                onChange: .trial)
            ProbeSettings.keyTable.keys.filter { $0.name == "interval" }
            Key(
                "timeout", \.timeout, .duration(.milliseconds(10)...(.seconds(3600))),
                "The time limit for one run, after which it counts as failed. By default the same as `interval`.",
                onChange: .trial
            ).defaultInMeaning
            Key(
                "rise", \.rise, .number(1...100, "a count"), "The number of consecutive successes that pass the check.",
                onChange: .harmless)
            Key(
                "fall", \.fall, .number(1...100, "a count"), "The number of consecutive failures that fail the check.",
                onChange: .harmless)
        }

        /// The keys of `backends[].check` that only some types have.
        fileprivate static let typeKeys = ProbeSettings.keyTable.keys.filter {
            !(keyTable.names + ["port", "sameContent"]).contains($0.name)
        }

        fileprivate static let readingTable = KeyTable(keyTable.path, keyTable.about, keyTable.initial) {
            keyTable.keys
            typeKeys
        }

        fileprivate static let commandForm = Form<[String]>.command(
            "the command and its arguments: command: [\"/usr/local/bin/check-dns\"]")

        fileprivate var digested: DigestValue {
            .composed {
                $0.digest(.list([name, address.description] + command))
                $0.digest(Self.readingTable.digested(probe))
                $0.digest(Form<CheckTLS>.checkTLS.digested(tls))
            }
        }
    }

    /// The files and directories that a check's command may not read, unless the command names a path in them.
    /// Follows symlinks, so it may block.
    func secretPaths(hiddenFrom command: [String]) -> [String] {
        let files = source.namedFiles.filter {
            [.secret, .confidential].contains($0.kind) || $0.kind == .pem && $0.key.hasPrefix("certificates")
        }
        let paths = files.map(\.path) + vips.compactMap(\.platform).map(credentials(of:)) + [data]
        // Some installations keep the configuration, and scripts beside it, in the data directory.
        let named = (command.filter { $0.hasPrefix("/") } + [Disk.absolute(file)]).map(Disk.target(of:))
        return paths.map { Disk.target(of: Disk.absolute($0)) }.filter { path in
            !named.contains { Disk.relative($0, to: path) != nil }
        }
    }
}

extension Form where Value == [Configuration.LeadershipCheck] {
    static var leadershipChecks: Form {
        Form(
            .list(.object(Configuration.LeadershipCheck.readingTable, name: "CHECK")),
            written: { $0.isEmpty ? "[]" : nil },
            digested: { checks in .composed { for check in checks { $0.digest(check.digested) } } },
            read: { $1.leadershipChecks($0) })
    }
}

extension ConfigurationReader {
    private typealias Check = Configuration.LeadershipCheck

    fileprivate mutating func leadershipChecks(_ setting: Setting) -> [Configuration.LeadershipCheck]? {
        guard let elements = setting.elements("a list of checks", &report) else { return nil }
        if elements.count > Check.countMax {
            report.add(setting, "\(elements.count) checks; at most \(Check.countMax): combine some in one script")
        }
        var checks: [Check] = []
        for element in elements {
            let check = leadershipCheck(element) ?? Check()
            if let name = element.member("name"), !check.name.isEmpty, checks.contains(where: { $0.name == check.name })
            {
                report.add(name, "another check is named \"\(check.name)\"; names must be unique")
            }
            checks.append(check)
        }
        return checks
    }

    private mutating func leadershipCheck(_ setting: Setting) -> Check? {
        guard let (probe, fields) = object(setting, Check.readingTable) else { return nil }
        var check = Check(name: fields.optional("name")?.name("a check", &report) ?? "", probe: probe)
        if fields.optional("timeout") == nil { check.probe.timeout = probe.interval }
        if let command = fields.optional("command") {
            check.command = Check.commandForm.read?(command, &self) ?? []
            // The key table has rejected the keys that a tcp check doesn't have.
            let others = ["type", "address"] + Check.typeKeys.filter { $0.refusal(probe) == nil }.map(\.name)
            for other in others.compactMap(fields.optional) {
                report.add(other, "can't be combined with command; remove it, or make it a check of its own")
            }
            return check
        }
        guard fields.optional("type") != nil else {
            let example = "command: [\"/usr/local/bin/check-dns\"], or type: \"tcp\" with address: \"127.0.0.1:80\""
            fields.reportMissing("command", "what to check: \(example)", &report)
            return check
        }
        let address = fields.optional("address")
        if address == nil {
            let example = probe.kind == .icmp ? "10.0.0.1" : "127.0.0.1:80"
            fields.reportMissing("address", "the address to check: address: \"\(example)\"", &report)
        }
        check.address =
            (probe.kind == .icmp ? address?.address(&report) : address?.socketAddress(&report)) ?? .unspecified
        validateBody(of: probe, fields)
        check.tls = checkTLS(fields.optional("tls"), of: probe)
        check.probe = Configuration.Backend(check: check.probe, checkTLS: check.tls).probe
        return check
    }

    /// Rejects a check of a VIP, and finds the paths that commands may not read.
    mutating func completeLeadershipChecks(_ setting: Setting?, of configuration: inout Configuration) {
        guard let setting, case .array = setting.value.content else { return }
        let checks = configuration.leadership.checks
        for (check, element) in zip(checks, setting.elements("a list", &report) ?? []) {
            if let address = element.member("address"),
                configuration.vips.contains(where: { $0.host == check.address.host })
            {
                report.add(
                    address,
                    "\(check.address.host) is the VIP, so every node would check the owner instead of itself; use 127.0.0.1"
                )
            }
            guard !onlyListsFiles, !check.command.isEmpty else { continue }
            configuration.source.hiddenPaths[check.name] = configuration.secretPaths(hiddenFrom: check.command)
        }
    }
}
