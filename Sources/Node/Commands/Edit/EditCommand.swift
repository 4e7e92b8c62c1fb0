// EditCommand: `triad edit`: opens the cluster's configuration, or a file that it names, in an editor, and applies the
// result as `triad apply` does. A draft with unapplied edits is never removed.

import NodeAdminAPI
import NodeConfiguration
import NodeRollout
import NodeSupport

struct EditCommand {
    static let command = Subcommand(
        name: "edit", summary: "change the configuration of all nodes in your editor",
        positionals: [.init(name: "DRAFT", required: false, values: .file)],
        options: AdminCommands.options + ApplyCommands.revisionOptions + [
            ApplyCommands.overwrite,
            .value(
                "file", "NAME",
                "edit a list of users or addresses, CAs, an error page or a body that the configuration names"),
            .flag("effective", "start from the file with the servers and weights that are in use"),
            .flag(
                "with-files",
                "also send the files that the configuration names in the working directory, except for tokens and gossip keys"
            ),
        ] + ApplyCommands.safeguardOptions,
        details: [
            "Opens the current configuration in $VISUAL, $EDITOR or the system's editor. Then shows your changes, and applies",
            "them as `triad apply` does, unless somebody else has changed the configuration meanwhile.",
            "An edit that isn't applied is kept in $TMPDIR or /var/tmp. Pass that DRAFT to continue: the changes of others are",
            "merged into it. The exit code is 0 if the edit was applied, or if you changed nothing.",
        ],
        run: { (arguments) throws(UsageError) in
            if arguments["file"] != nil, let other = ["effective", "with-files"].first(where: { arguments.has($0) }) {
                throw UsageError("--file changes only that file; omit --\(other)")
            }
            let order = try ClientOrder(arguments, "edit")
            do {
                return try EditCommand(arguments: arguments, order: order, editor: Editor()).run()
            } catch {
                Console.error("triad edit: \(error)")
                return 1
            }
        })

    /// How one pass through the editor ends.
    private enum Ending {
        /// The cluster has the draft's text, so the draft can go.
        case done(exitCode: Int32)
        /// Another edit may help. The line numbers of the reason don't count the notes.
        case refused(String)
        case stopped
    }

    private let arguments: Arguments
    /// Without a text. Each pass sends a copy, so that consent covers only the plan that it was given for.
    private let order: ClientOrder
    private let editor: Editor

    private func run() throws -> Int32 {
        try order.requireSafeTransport()
        let kept = try arguments["DRAFT"].map { try Draft(kept: $0) }
        guard let base = try currentBase() else { return 1 }
        if let kept, kept.file != base.file?.path {
            let remedy = kept.file.map { "\($0); pass --file \($0.shellWord)" } ?? "the configuration; omit --file"
            throw ChangeError(description: "\(kept.path) is a draft of \(remedy)")
        }
        let draft = try kept ?? Draft(base, command: commandLine)
        draft.claim()
        let advice = "triad edit: your draft is kept in \(draft.path)\nto continue, run: \(commandLine(draft.path))"
        Interruption.printBeforeEnding(advice)
        var ending = Ending.stopped
        do { ending = try editUntilSettled(draft, from: base) } catch { Console.error("triad edit: \(error)") }
        let others = draft.otherFiles
        if !others.isEmpty { Console.error("triad edit: the editor has also saved \(others.listed), which is kept") }
        if case .done(let exitCode) = ending {
            draft.remove()
            return exitCode
        }
        if draft.holdsWork { Console.error(advice) } else { draft.remove() }
        return 1
    }

    private func editUntilSettled(_ draft: Draft, from first: EditBase) throws -> Ending {
        try draft.prepare(on: first, notes: Draft.reminders() + first.notes, error: nil)
        var base = first
        while true {
            let ending = try edit(draft, from: base)
            guard case .refused(let reason) = ending, Console.canAsk, Console.ask("Edit again? [y/N] ") else {
                return ending
            }
            guard let current = try currentBase() else { return .stopped }
            base = current
            try draft.prepare(on: base, notes: base.notes, error: reason)
        }
    }

    private func edit(_ draft: Draft, from base: EditBase) throws -> Ending {
        let opened = try draft.read().text
        do {
            defer { draft.makePrivate() }
            try editor.open(draft.path)
        }
        let saved = try draft.read()
        var order = self.order
        order.ifRevision = base.revision
        order.locate = saved.locate
        do { try attach(saved.text, to: &order, base) } catch {
            Console.error("triad edit: \(saved.locate("\(error)"))")
            return .refused("\(error)")
        }
        if !order.sentPaths.isEmpty {
            Console.error("triad edit: files to send from this directory: \(order.sentPaths.listed(atMost: 20))")
        }
        if try saved.text != draft.baseText() {
            let texts = [base.content, saved.text].map { String(decoding: $0, as: UTF8.self) }
            _ = try TextComparison.print(texts[0], named: "current", with: texts[1], named: "edited")
            guard wantsDraft(isUntouched: saved.text == opened, order) else { return .stopped }
        } else if !wantsUnchangedText(order) {
            let advice =
                hasEffectWithoutEdits(order)
                ? "To apply the text as it is, add --yes"
                : "An editor with its own window must wait, as `code --wait` does"
            Console.out("nothing changed: you made no edits. \(advice)")
            return .done(exitCode: 0)
        }
        guard try isCurrent(base) else { return .stopped }
        let ending = apply(&order)
        // A revision may have arrived during the plan or its prompt.
        if case .refused = ending, try !isCurrent(base) { return .stopped }
        return ending
    }

    private func attach(_ content: [UInt8], to order: inout ClientOrder, _ base: EditBase) throws {
        if let file = base.file {
            try Draft.requireMerged(content, base: file.bytes)
            // An existing file keeps its mode.
            let edited = CarriedFile(path: file.path, mode: 0o600, bytes: content)
            return order.attach(base.text, named: Draft.name, edited: edited, from: file.bytes)
        }
        let text: String
        do { text = try SavedText.decode(content) } catch {
            throw ChangeError(description: "\(Draft.name):\(error.line): \(error.text)")
        }
        // A node can't see the draft's directory, and would blame its sandbox for errors in a file there.
        try order.attach(text, named: Draft.name, at: Disk.absolute(Draft.name))
    }

    /// Prints who has changed what, if the configuration is no longer the same.
    private func isCurrent(_ base: EditBase) throws -> Bool {
        guard let changes = try currentBase()?.changes(since: base) else { return false }
        if changes.isEmpty { return true }
        Console.error("triad edit: not applied, because the configuration was changed meanwhile:")
        for change in changes { Console.error("  \(change)") }
        return false
    }

    private func apply(_ order: inout ClientOrder) -> Ending {
        switch order.review() {
        case .accepted: break
        case .refused(let reason): return .refused(reason)
        case .stopped: return .stopped
        }
        guard let response = order.submit(.apply) else { return .stopped }
        let exitCode = order.print(response)
        let isStored = response.isOK || response.json["result"].text == ChangeOutcome.Result.agreed.rawValue
        if isStored { return .done(exitCode: exitCode) }
        return response.isRefusal ? .refused(response.text) : .stopped
    }

    private func hasEffectWithoutEdits(_ order: ClientOrder) -> Bool {
        arguments.has("effective") || arguments.has("overwrite") || !order.sentPaths.isEmpty
    }

    /// Leaving the editor must be a way to back out, whatever the options.
    private func wantsUnchangedText(_ order: ClientOrder) -> Bool {
        guard hasEffectWithoutEdits(order) else { return false }
        return arguments.has("yes") || Console.canAsk && Console.ask("You made no edits. Apply anyway? [y/N] ")
    }

    /// Leaving the editor must be a way to back out of a kept draft too. Its files can't be merged as its text is.
    private func wantsDraft(isUntouched: Bool, _ order: ClientOrder) -> Bool {
        guard arguments["DRAFT"] != nil, !arguments.has("yes"), Console.canAsk else { return true }
        if order.sentPaths.isEmpty { return !isUntouched || Console.ask("Apply the draft? [y/N] ") }
        return Console.ask("Apply the draft? Its files replace the cluster's, even if those have changed since. [y/N] ")
    }

    private func currentBase() throws -> EditBase? {
        try EditBase(order.cluster, isEffective: arguments.has("effective"), file: arguments["file"])
    }

    /// This command as the operator typed it, with the draft.
    private func commandLine(_ draft: String) -> String {
        // In a shell that sudo has started, the variable names that shell.
        let sudo = (Environment.variable("SUDO_COMMAND") ?? "").contains(" edit") ? ["sudo"] : []
        let words = sudo + CommandLine.arguments + (arguments["DRAFT"] == nil ? [draft] : [])
        return words.map(\.shellWord).joined(separator: " ")
    }
}
