// ServedSite: a backend's site and settings as a worker uses them, and the search for the file that answers a path. Pure
// except for buffers. A path is only ever a key of the site's index.

struct ServedSite: BitwiseCopyable {
    /// nil: nothing has been published.
    var index: SiteIndex?
    /// The usual reading of `FileSettings.fallback`; empty if there is none.
    private var fallback = BufferRange()
    /// The usual readings of `FileSettings.immutable`, as a range of the list that `init` has extended.
    private var immutable = TablePart()

    var hasFallback: Bool { !fallback.isEmpty }

    init() {}

    init(
        _ settings: FileSettings, _ prefixes: inout ContiguousArray<BufferRange>, _ texts: inout TextStore,
        _ pool: borrowing BufferPool
    ) {
        if let path = settings.fallback { fallback = texts.store(compared: RequestPath.normalized(path).utf8, pool) }
        let first = prefixes.count
        for path in settings.immutable where !path.isEmpty {
            prefixes.append(texts.store(compared: RequestPath.normalized(path).utf8, pool))
        }
        immutable = TablePart(first..<prefixes.count)
    }

    /// Finds the file at a path, or the `index.html` of a path that ends with a slash.
    /// - Parameter path: begins its buffer, in which the file's whole path is left.
    @inline(__always) func file(
        at path: BufferRange, _ prefixes: ContiguousArray<BufferRange>, _ pool: borrowing BufferPool
    ) -> FoundFile? {
        var whole = HeadWriter(pool, continuing: path)
        if FilePath.endsWithSlash(path, pool) { whole.append(pool, "index.html") }
        guard !whole.overflowed, let entry = index?.entry(at: whole.written(), pool) else { return nil }
        var isImmutable = false
        for number in immutable.range where !isImmutable {
            isImmutable = pool.bytes(prefixes[number]) { prefix in
                pool.bytes(whole.written()) { RuleTable.fits(prefix, .segments, $0, false) }
            }
        }
        guard isImmutable || !entry.isEarlier else { return nil }
        return FoundFile(entry: entry, path: whole.written(), isImmutable: isImmutable)
    }

    /// Finds the file that stands in for a missing one.
    /// - Parameter buffer: gets the file's path.
    func substitute(
        _ role: FoundFile.Role, in buffer: Int32, _ prefixes: ContiguousArray<BufferRange>, _ pool: borrowing BufferPool
    ) -> FoundFile? {
        var path = HeadWriter(pool, buffer)
        if role == .fallback { path.append(pool, fallback) } else { path.append(pool, "/404.html") }
        guard path.at > 0, let found = file(at: path.written(), prefixes, pool), !found.entry.isEarlier else {
            return nil
        }
        return FoundFile(entry: found.entry, path: found.path, role: role, isImmutable: false)
    }
}

struct FoundFile {
    enum Role: UInt8 { case requested, fallback, notFoundPage }

    let entry: SiteEntry
    let path: BufferRange
    var role = Role.requested
    /// Clients may cache the response for a year.
    let isImmutable: Bool
}
