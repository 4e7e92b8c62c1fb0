// Member+VIPs: the cluster's VIPs in the log. What they are is the shell's business; here they are the bytes of a document.

extension Member {
    /// The last word in the log, committed or not, as for members: a node that has just started has applied nothing yet, and may own
    /// the VIPs before it has. nil: there is none. A long list is incomplete until its last piece has come.
    public var agreedVIPs: [UInt8]? {
        var documents = table.documents
        for entry in log.entries.dropFirst(Int(appliedIndex - log.baseIndex)) {
            switch entry.command {
            case .stage(let piece) where piece.name == DocumentTable.vips: _ = documents.stage(piece)
            case .discard(DocumentTable.vips, let revision):
                _ = documents.discard(DocumentTable.vips, revision: revision)
            default: break
            }
        }
        return documents.bytes(ofUnfinished: DocumentTable.vips)
    }

    /// The index of the log's last entry, committed or not.
    public var lastIndex: UInt64 { log.lastIndex }
}

extension Command {
    /// What makes these the cluster's VIPs, in this order.
    /// - Parameter upload: random.
    public static func vips(_ bytes: [UInt8], upload: UInt64) -> [Command] {
        DocumentPiece.pieces(of: bytes, name: DocumentTable.vips, upload: upload).map { .stage($0) }
    }
}
