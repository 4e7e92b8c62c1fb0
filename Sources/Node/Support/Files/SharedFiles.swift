// SharedFiles: finds the files that Triad's packages install, such as the manual.

package enum SharedFiles {
    /// The directory of the deb and rpm packages, and that of the archive.
    private static let roots = ["/usr/share", "/usr/local/share"]

    /// The installed path of a file or directory such as `triad/schema.json`. If it is missing, the path that a package
    /// would give it.
    package static func path(_ name: String) -> String {
        let paths = roots.map { "\($0)/\(name)" }
        return paths.first { Disk.mode(of: $0) != nil } ?? paths[0]
    }
}
