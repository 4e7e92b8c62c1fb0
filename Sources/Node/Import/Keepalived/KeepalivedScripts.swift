// KeepalivedScripts: converts what keepalived runs or watches: `vrrp_script`, `vrrp_track_process` and `track_interface`
// become leadership checks, and `notify*` becomes `notify`.

import NodeConfiguration

extension ImportDraft {
    struct LeadershipCheck: Sendable, Equatable {
        static let countMax = 8

        var name: String
        var command: [String]
        /// Milliseconds; keepalived's defaults.
        var interval = 1000
        var timeout: Int?
        var rise = 1
        var fall = 1
        /// The text of the check's DECIDE comment.
        var question: String?
    }

    struct Notification: Sendable, Equatable {
        static let countMax = 32

        var command: [String]
        var events: [EventKind]
    }
}

enum KeepalivedCommand {
    /// The words of a command that runs without a shell or a PATH search.
    /// - Parameter gone: a process that no longer runs, which `killall -0` must not look for.
    static func words(_ text: String, without gone: String? = nil) -> [String] {
        let words = text.split(whereSeparator: \.isWhitespace).map(String.init)
        let needsShell = text.contains { "|&;<>()$`\\\"'*?".contains($0) }
        let (tool, names) = (words.first?.split(separator: "/").last, words.dropFirst(2).filter { $0 != gone })
        // Signal 0 needs the process's own user, which a check doesn't have.
        if words.dropFirst().first == "-0", !names.isEmpty, !names.contains(where: { $0.hasPrefix("-") }) {
            if tool == "pkill", words.count == 3 { return pgrep(words[2], "--") }
            if tool == "killall", !needsShell {
                let all = names.map { pgrep($0, "-x") }
                let line = all.map { $0.joined(separator: " ") }.joined(separator: " && ")
                return all.count == 1 ? all[0] : ["/bin/sh", "-c", line]
            }
        }
        return text.hasPrefix("/") && !needsShell ? words : ["/bin/sh", "-c", text]
    }

    /// Whether the command tests a process with signal 0.
    static func sendsSignalZero(_ command: [String]) -> Bool {
        let words = command.flatMap { $0.split(whereSeparator: \.isWhitespace) }
        return words.contains("-0") && words.contains { $0.hasSuffix("kill") || $0.hasSuffix("killall") }
    }

    static func pgrep(_ name: String, _ option: String) -> [String] {
        // The kernel keeps 15 bytes of a process's name.
        ["/usr/bin/pgrep", option, option == "-x" ? String(name.prefix(15)) : name]
    }

    /// Whether the command only checks for haproxy's process: `killall -0 haproxy`, `systemctl is-active haproxy`.
    static func checksForHAProxy(_ command: String) -> Bool {
        let tools: Set<Substring> = ["kill", "killall", "pidof", "pgrep", "pkill", "systemctl", "service"]
        let names: Set<Substring> = ["haproxy", "haproxy.service", "haproxy.pid"]
        let others: Set<Substring> = ["is-active", "status", "cat", "null", "&1"]
        let words = command.split { " `$()<>".contains($0) }.map { $0.split(separator: "/").last ?? "" }
        guard let tool = words.first, tools.contains(tool) else { return false }
        return words.contains(where: names.contains)
            && words.dropFirst().allSatisfy { word in
                names.contains(word) || others.contains(word) || word.hasPrefix("-") || word.allSatisfy(\.isNumber)
            }
    }
}

extension KeepalivedReader {
    /// The lines of all `track_script` or `track_process` blocks that name this script or process.
    private func trackers(of statement: KeepalivedStatement) -> [KeepalivedStatement] {
        let keyword = statement.keyword == "vrrp_script" ? "track_script" : "track_process"
        return statements.flatMap(\.block).filter { $0.keyword == keyword }.flatMap(\.block)
            .filter { $0.keyword == statement.argument }
    }

    /// Converts `vrrp_script` or `vrrp_track_process`.
    mutating func script(_ statement: KeepalivedStatement) {
        let trackers = trackers(of: statement)
        let (script, process) = (statement.first("script"), statement.first("process"))
        let text = script?.argument ?? process?.words.dropFirst().joined(separator: " ") ?? ""
        if replacesHAProxy, KeepalivedCommand.checksForHAProxy(script == nil ? "pidof \(text)" : text) {
            return skip(statement, "the proxy and the failover logic are one program, so no process check is needed")
        }
        if trackers.isEmpty { return skip(statement, "no instance tracks this") }
        let isReversed = (trackers + statement.block).contains { $0.words.contains("reverse") }
        guard let name = statement.argument, !text.isEmpty, !isReversed,
            (script ?? process).map(Self.isConditional) == false
        else {
            let remedy = "write a check in leadership.checks, with a name and a command that succeeds on a healthy node"
            return annotate(statement, taking: 1, .notConverted(remedy))
        }
        let isWhole = statement.first("full_command") != nil || process?.words.count != 2
        let command =
            script == nil
            ? KeepalivedCommand.pgrep(text, isWhole ? "-f" : "-x")
            : KeepalivedCommand.words(text, without: replacesHAProxy ? "haproxy" : nil)
        var check = ImportDraft.LeadershipCheck(name: name, command: command)
        if replacesHAProxy, command.contains(where: { $0.lowercased().contains("haproxy") }) {
            check.question = "remove this check if it tests haproxy, which no longer runs"
        }
        for line in statement.block { option(line, of: &check) }
        let weights = (trackers + statement.block).compactMap { $0.words.drop { $0 != "weight" }.dropFirst().first }
        canFault = canFault || weights.allSatisfy { $0 == "0" }
        add(check, statement, taking: 1)
    }

    private mutating func skip(_ statement: KeepalivedStatement, _ why: String) {
        annotate(statement, taking: 1, .notNeeded(why), entersBlock: false)
        for line in statement.block {
            if line.keyword == "script" {
                annotate(line, taking: 1, .notNeeded(why))
            } else {
                annotate(line, in: "unused script")
            }
        }
    }

    private mutating func option(_ line: KeepalivedStatement, of check: inout ImportDraft.LeadershipCheck) {
        let number = line.quantity.flatMap { $0 > 0 ? $0 : nil }
        switch (line.keyword, number) {
        case ("script", _) where KeepalivedCommand.sendsSignalZero(check.command):
            let remedy = "signal 0 fails for another user's process, since checks have no privileges; use pgrep"
            check.question = check.question ?? remedy
            return annotate(line, taking: 1, .notConverted(remedy))
        case ("script", _): return annotate(line, taking: 1, .converted("leadership.checks[].command"))
        case ("process", _), ("full_command", _):
            return annotate(line, taking: line.words.count, .converted("leadership.checks[].command"))
        case ("interval", let seconds?): check.interval = max(Int(seconds * 1000), 50)
        case ("timeout", let seconds?): check.timeout = max(Int(seconds * 1000), 10)
        case ("rise", let count?): check.rise = min(max(Int(count), 1), 100)
        case ("fall", let count?): check.fall = min(max(Int(count), 1), 100)
        default: return annotate(line, in: "vrrp_script")
        }
        annotate(line, taking: 1, .converted("leadership.checks[].\(line.keyword)"))
    }

    /// Converts a line of `track_interface` that doesn't name the VIP's own interface.
    mutating func track(interface line: KeepalivedStatement) {
        guard ImportDraft.name(line.keyword) == line.keyword, !line.words.contains("reverse") else {
            return annotate(line, taking: 0, .notConverted("write a check for this interface in leadership.checks"))
        }
        let command = ["/bin/grep", "-qx", "1", "/sys/class/net/\(line.keyword)/carrier"]
        let isWeighted = line.argument == "weight"
        canFault = canFault || !isWeighted
        add(.init(name: "link-\(line.keyword)", command: command), line, taking: isWeighted ? 2 : 0)
    }

    private mutating func add(_ check: ImportDraft.LeadershipCheck, _ line: KeepalivedStatement, taking count: Int) {
        if !draft.checks.contains(where: { $0.command == check.command }) {
            guard draft.checks.count < ImportDraft.LeadershipCheck.countMax else {
                let remedy = "leadership.checks is full; combine some checks in one script"
                return annotate(line, taking: count, .notConverted(remedy), entersBlock: false)
            }
            draft.checks.append(check)
            draft.checks[draft.checks.count - 1].name = checkNames.add(check.name)
        }
        let how =
            "leadership.checks: a node that fails hands the VIP to one that passes, whatever the weights; if all fail, "
            + "the VIP stays"
        annotate(line, taking: count, .differs(how), entersBlock: false)
    }

    /// Converts the `notify*` lines of an instance or a group. Call it after all checks are known.
    mutating func notifications(of owner: KeepalivedStatement) {
        let states: [(name: String, events: [EventKind])] = [
            ("MASTER", [.vipAcquired]), ("BACKUP", [.vipReleased]),
            ("FAULT", canFault ? [.checkFailed, .vipFailed] : [.vipFailed]), ("STOP", [.stopped]),
        ]
        let isGroup = owner.keyword == "vrrp_sync_group"
        let priority = isGroup ? "0" : owner.first("priority")?.argument ?? "100"
        for line in owner.block where line.keyword.hasPrefix("notify") {
            let own = states.filter { line.keyword == "notify" || line.keyword == "notify_\($0.name.lowercased())" }
            guard let text = line.argument, !own.isEmpty, !Self.isConditional(line) else {
                annotate(line, taking: 0, .notConverted("Triad has no such event; see notify.events"))
                continue
            }
            guard draft.notifications.count + own.count <= ImportDraft.Notification.countMax else {
                annotate(line, taking: 0, .notConverted("notify is full; combine some commands in one script"))
                continue
            }
            for state in own {
                var command = KeepalivedCommand.words(text)
                if line.keyword == "notify" {
                    if command.starts(with: ["/bin/sh", "-c"]) { command = ["/bin/sh", "-c", "\(text) \"$@\"", "sh"] }
                    command += [isGroup ? "GROUP" : "INSTANCE", owner.argument ?? "", state.name, priority]
                }
                draft.notifications.append(.init(command: command, events: state.events))
            }
            let events = own.flatMap(\.events).map(\.rawValue).joined(separator: ", ")
            let how = "notify runs it on \(events), as the service's user; a node that starts as a standby runs nothing"
            // A user and a group may follow the command.
            annotate(line, taking: 3, .differs(how))
        }
    }
}
