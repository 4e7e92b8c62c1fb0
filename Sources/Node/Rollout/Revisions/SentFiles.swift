// SentFiles: the versions of files that revisions have sent and replaced. A version is the hash of a file's content. Pure.

struct SentFiles {
    /// By path, the versions that are older than what the last revision gave that file.
    private(set) var replaced: [String: Set<String>] = [:]
    /// By path, the version that a revision last sent.
    private(set) var latest: [String: String] = [:]

    /// - Parameter versions: returns the versions of the stored files with a hash, by path. They came with that revision.
    init(_ revisions: [Revision], versions: (_ hash: String, Revision) -> [String: String]) {
        var sent: [String: Set<String>] = [:]
        var stored: [String: Set<String>] = [:]
        var sentBy: [String: Int] = [:]
        for revision in revisions {
            // A rollback gives each node its own former files, so it replaces only what revisions have sent.
            let isRollback = revision.origin > 0
            for (path, number) in sentBy where isRollback && number > revision.origin { replaced[path] = nil }
            let own: [String: String] = revision.ownFiles.map { versions($0, revision) } ?? [:]
            for (path, version) in own {
                let earlier = sent[path, default: []].union(isRollback ? [] : stored[path, default: []])
                replaced[path] = earlier.subtracting([version])
                sent[path, default: []].insert(version)
                sentBy[path] = revision.number
                latest[path] = version
            }
            // The next revision with files has stored what it replaces here.
            let later: [String: String] = revision.files.map { versions($0, revision) } ?? [:]
            for (path, version) in later { stored[path, default: []].insert(version) }
        }
    }
}
