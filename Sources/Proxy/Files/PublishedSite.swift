// PublishedSite: the files of one backend, which all workers read and none changes.

public final class PublishedSite: Sendable {
    let current: [SiteFile]
    let earlier: [SiteFile]

    /// Takes time in proportion to the number of files, so the control thread must not call it.
    /// - Parameter earlier: the files of kept releases whose paths `current` lacks. They are served only under
    ///   `FileSettings.immutable`.
    public init(current: [SiteFile], earlier: [SiteFile]) {
        self.current = current
        self.earlier = earlier
    }
}
