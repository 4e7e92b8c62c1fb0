// NodeSnapshot+Show: the response to `triad show` and `triad diff`: a configuration's text with notes for the operator,
// or a file that it names.

import NodeAdminAPI
import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    private static let namedServersMax = 6

    func show(_ fields: inout AdminFields, to client: AdminClient) throws -> StatusResponse {
        let number = try fields.integer("revision", in: ChangeOrder.revisions)
        let isEffective = try fields.flag("effective")
        let name = try fields.text("file")
        try fields.finish()
        if let name {
            guard number == nil, !isEffective else {
                throw ChangeError(status: 400, description: "\"file\" excludes \"revision\" and \"effective\"")
            }
            return try show(named: name, to: client)
        }
        guard let number else { return try isEffective ? showEffective() : showFile() }
        if isEffective {
            throw ChangeError(status: 400, description: "\"effective\" describes the present; omit \"revision\"")
        }
        let revision = try (log ?? RevisionLog()).revision(number)
        return Self.response(try SavedText.decode(content(revision.text, .text, from: revision.node)), notes: [])
    }

    private func show(named name: String, to client: AdminClient) throws -> StatusResponse {
        if let restriction = client.restriction {
            throw ChangeError(description: "reading files is privileged: \(restriction)")
        }
        let found = try editableFile(name)
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("ok", true)
            writer.field("path", found.path)
            writer.field("base64", Base64.encode(found.bytes))
        }
        return StatusResponse(200, type: "application/json", body: writer.bytes + [10])
    }

    private func showFile() throws -> StatusResponse {
        let overrides = try EffectiveFile(configuration, table: agreed).overrides
        let note =
            "commands override servers of the cluster's file: \(overrides.listed(atMost: Self.namedServersMax)). "
            + "`triad show --effective` prints a file with the servers in use"
        let notes = overrides.isEmpty ? [] : [note] + serversInUse(despite: overrides)
        return Self.response(try SavedText.decode(configuration.source.text), notes: notes)
    }

    /// One line for each backend that has overrides.
    /// - Parameter overrides: each begins with its server's name, `BACKEND/ID`.
    private func serversInUse(despite overrides: [String]) -> [String] {
        let overridden = Set(overrides.map { String($0.prefix { $0 != "/" }) })
        let lists = zip(configuration.backends, ServerList(configuration: configuration, table: agreed).backends)
        return lists.filter { overridden.contains($0.0.name) }.map { backend, servers in
            let shown = servers.map { "\($0.address)\($0.weight == 1 ? "" : " (weight \($0.weight))")" }
            return "backend \(backend.name) uses \(shown.isEmpty ? "no server" : shown.listed(atMost: 20))"
        }
    }

    private func showEffective() throws -> StatusResponse {
        let effective = try EffectiveFile(configuration, table: agreed)
        if let refusal = effective.refusal { throw ChangeError(status: 409, description: refusal) }
        var notes: [String] = []
        if !effective.omissions.isEmpty {
            notes.append(
                "a file can't express \(effective.omissions.listed(atMost: Self.namedServersMax)). "
                    + "An apply keeps these settings; after a restore, repeat their commands")
        }
        if !addedCertificates.isEmpty {
            notes.append(
                "a file can't hold the certificates from `triad certificates add`, so a backup lacks those for "
                    + "\(Set(addedCertificates).sorted().listed(atMost: 20)). Keep their files, and add them again after a restore"
            )
        }
        if holdsBackCertificates {
            notes.append(
                "\(id) holds back a certificate file, so a backup of its files lacks what is in use, and may not start. "
                    + "Repair the file that `triad status` names, and then repeat the backup")
        }
        if !hasQuorum { notes.append("\(id) has no quorum, so it may have missed changes; see `triad status`") }
        return Self.response(effective.text, notes: notes)
    }

    private static func response(_ text: String, notes: [String]) -> StatusResponse {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("ok", true)
            writer.field("text", text)
            writer.array("notes") { writer in for note in notes { writer.element(note) } }
        }
        return StatusResponse(200, type: "application/json", body: writer.bytes + [10])
    }
}
