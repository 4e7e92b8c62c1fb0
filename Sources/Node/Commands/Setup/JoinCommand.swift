// JoinCommand: `triad join CODE` makes this machine a node of the cluster that issued the code.

import Glibc
import NodeConfiguration
import NodeRollout
package import NodeSupport
import Proxy

package enum JoinCommand {
    /// For the operator of two machines.
    static func twoMachinesAdvice(code: String) -> String {
        """
        only two machines? Add a small third one as a witness. It only votes, and needs 64-bit Linux, but no privileges.
        It may be in another subnet, but not behind NAT:
          triad join --witness \(code)
        Or make a pair, in which a split network can give the VIP two owners. On the first machine:
          triad invite --pair
        """
    }

    package static func command(_ advice: @escaping InitCommand.Advice, runNode: @escaping InitCommand.RunNode)
        -> Subcommand
    {
        Subcommand(
            name: "join",
            summary: "add this machine to a cluster, with a code from `triad init` or `triad invite`",
            positionals: [.init(name: "CODE", required: false)],
            options: [
                .value("address", "OWN", "the address at which other nodes reach this machine, if it has several"),
                .flag(
                    "witness", "join as a witness, which only votes: the third machine beside two that serve clients"),
                NodeFolder.option, InitCommand.runOption,
            ],
            details: [
                "Without CODE, or with -, the code is read from standard input, which hides it from other users of this machine.",
                "The second machine waits for the third, unless its code is from `triad invite --pair`.",
                "A witness may be in another subnet. It needs no capabilities: an ordinary user can run it with --directory.",
            ],
            run: { (arguments) throws(UsageError) in
                let folder = NodeFolder(arguments["directory"])
                // A machine that waits for a third one may become half of a pair instead.
                let becomesPair = { (code: JoinCode) in folder.newcomer != nil && knows(code, folder, makesPair: true) }
                if arguments.has("run"), folder.node != nil,
                    arguments["CODE"].flatMap({ JoinCode($0) }).map(becomesPair) != true
                {
                    return runNode(folder)
                }
                do {
                    let code = try code(arguments["CODE"])
                    let isKnown = [false, true].contains { knows(code, folder, makesPair: $0) }
                    if let node = folder.node, isKnown, !becomesPair(code) {
                        Console.error("this machine is node \(node) of that cluster already\(wipingAdvice(folder))")
                        return try begin(folder, isAwaited: false)
                    }
                    if !becomesPair(code) { try folder.requireFree() }
                    let waits = try enter(
                        folder, code, own: arguments["address"], isWitness: arguments.has("witness"), advice)
                    return arguments.has("run") ? runNode(folder) : try begin(folder, isAwaited: !waits)
                } catch {
                    Console.error("triad join: \(error)")
                    return 1
                }
            })
    }

    /// Parses the last word of the input, since people copy the whole command.
    private static func code(_ given: String?) throws(ChangeError) -> JoinCode {
        var text = given ?? ""
        if text.isEmpty || text == "-" {
            if Console.canAsk { Console.error("paste the code, or the whole `triad join` line:") }
            text = readLine() ?? ""
        }
        guard let word = text.split(whereSeparator: \.isWhitespace).last else {
            throw ChangeError(
                description: "no code was given: run `triad invite` on a node of the cluster to get one")
        }
        if let code = JoinCode(String(word)) { return code }
        throw ChangeError(
            description:
                "the code is incomplete or mistyped: copy the whole line that `triad init` or `triad invite` printed")
    }

    /// Whether the code belongs to this machine's own cluster.
    private static func knows(_ code: JoinCode, _ folder: NodeFolder, makesPair: Bool) -> Bool {
        let keys = (try? Configuration.load(folder.file).get())?.gossip.keys ?? []
        return keys.contains { JoinCode.secret(of: code.id, key: $0, makesPair: makesPair) == code.secret }
    }

    private static func wipingAdvice(_ folder: NodeFolder) -> String {
        guard (try? Configuration.load(folder.file).get())?.nodes.count == 2 else { return "" }
        return "; if it was forgotten, stop the node, move \(folder.path)/* and \(folder.data)/* away, and join again"
    }

    /// - Returns: whether other machines have to join first.
    private static func enter(
        _ folder: NodeFolder, _ code: JoinCode, own: String?, isWitness: Bool, _ advice: InitCommand.Advice
    ) throws -> Bool {
        let machine = try MachineAddresses.found()
        let address = try machine.address(towards: code.address, own: own)
        let admission = try JoinCall.admission(of: address, by: code)
        let text = admission.file.text
        try folder.keep(admission.file.others)
        let configuration: Configuration
        var reader = ConfigurationReader(file: folder.file, for: .start) { Environment.variable($0) }
        switch reader.read(text) {
        case .success(let read): configuration = read
        case .failure(let problems):
            let list = explain(problems, files: NamedFile.all(in: text, file: folder.file))
            throw ChangeError(
                description:
                    "this machine can't use the cluster's configuration yet; fix these problems and repeat the command:\n\(list)"
            )
        }
        let listed = configuration.nodes.first { $0.id == admission.node }
        if isWitness, admission.makesPair {
            throw ChangeError(description: "this code makes a pair, in which both nodes serve clients: omit --witness")
        }
        if isWitness { try requireWitness(listed) }
        let newcomer = Newcomer(
            id: admission.node, address: address, interface: machine.interfaces(for: configuration.vips),
            isWitness: listed?.votesOnly ?? isWitness, makesPair: admission.makesPair)
        try folder.write(text, node: admission.node, newcomer: listed == nil ? newcomer : nil)
        let role = newcomer.isWitness ? ", a witness: it votes, and never owns the VIP" : ""
        Console.error("this machine is node \(admission.node) (\(address)) of cluster \(configuration.cluster)\(role)")
        if admission.waits {
            let how = isWitness ? "the command there without --witness" : "the same command there"
            Console.error("it waits for another machine, since a cluster has an odd number of nodes: run \(how)")
            if !isWitness, configuration.nodes.count == 1 {
                Console.error(twoMachinesAdvice(code: "CODE"))
            }
        }
        if listed == nil, configuration.nodes.count == 2 {
            Console.error(
                "the cluster keeps leadership.withoutQuorum: \"serve\", so its last node serves alone, and a split "
                    + "network can still give the VIP two owners; to end that, remove the key with `triad edit`")
        }
        var grown = configuration
        if listed == nil, var place = grown.nodes.first {
            (place.id, place.address, place.votesOnly) = (admission.node, address, isWitness)
            grown.nodes.append(place)
        }
        for warning in advice(grown) { Console.error(warning.asWarning) }
        return admission.waits
    }

    /// Lists every missing file, and then the other problems. The reader's own errors advise creating a file, but a
    /// new node needs the same content as the others.
    static func explain(_ problems: ConfigurationProblems, files: [NamedFile]) -> String {
        // A command's arguments may name paths that needn't exist.
        let needed = files.filter { !$0.kind.isWritten && $0.kind != .command }
        let missing = Set(needed.map(\.path)).filter { access($0, F_OK) != 0 && errno == ENOENT }
        var lines = missing.sorted().map { "\($0) is missing; copy it from a node of the cluster" }
        var others = problems
        others.all.removeAll { $0.unreadableFile.map(missing.contains) ?? false }
        if !others.all.isEmpty { lines.append(others.description) }
        return lines.joined(separator: "\n")
    }

    /// Throws if the machine would become a full node although the operator asked for a witness.
    /// - Parameter listed: the entry of the machine's former node, if it was reinstalled.
    private static func requireWitness(_ listed: Configuration.NodeEntry?) throws(ChangeError) {
        if let listed, !listed.votesOnly {
            throw ChangeError(
                description:
                    "the cluster lists \(listed.address) as node \(listed.id), which isn't a witness: omit --witness, or first "
                    + "set `votesOnly: true` for \(listed.id) with `triad apply`")
        }
    }

    private static func begin(_ folder: NodeFolder, isAwaited: Bool) throws -> Int32 {
        guard folder.hasService else {
            Console.error("to start the node: \(folder.command)")
            return 0
        }
        if let missing = try folder.startService(isAwaited: isAwaited) {
            Console.error("the node is running; \(missing)")
        }
        return 0
    }
}
