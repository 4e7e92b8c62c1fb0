// Mount: an entry of this process's mount table (proc_pid_mountinfo(5)).

package struct Mount: Sendable {
    /// The directory of the file system that is mounted.
    package let root: String
    package let point: String
    package let type: String

    /// In the order of mounting.
    package static var all: [Mount] {
        let table = String(decoding: (try? Disk().read("/proc/self/mountinfo", limit: 16 << 20)) ?? [], as: UTF8.self)
        return table.split(separator: "\n").compactMap { line in
            let fields = line.split(separator: " ").map { String($0.replacing("\\040", with: " ")) }
            guard fields.count > 4, let type = fields.drop(while: { $0 != "-" }).dropFirst().first else { return nil }
            return Mount(root: fields[3], point: fields[4], type: type)
        }
    }

    /// The innermost mount on the way to an absolute path.
    package static func containing(_ path: String) -> Mount? {
        all.reversed().filter { Disk.relative(path, to: $0.point) != nil }.max {
            $0.point.utf8.count < $1.point.utf8.count
        }
    }
}
