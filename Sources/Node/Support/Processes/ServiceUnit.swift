// ServiceUnit: what a process can learn about the systemd unit that runs it, from /proc and the unit's files. It needs no D-Bus.

import Glibc
import ProxySystem

package enum ServiceUnit {
    package static let standard = "triad.service"
    /// The exit code with which a node asks systemd for a restart (EX_TEMPFAIL). The unit names it, too.
    package static let restartCode: Int32 = 75
    /// By precedence (systemd.unit(5)).
    private static let folders =
        ["/etc/systemd/system.control", "/etc/systemd/system", "/run/systemd/system"]
        + ["/usr/local/lib", "/usr/lib", "/lib"].map { "\($0)/systemd/system" }

    /// The service that this process belongs to; nil if there is none.
    package static let name: String? = {
        guard Environment.variable("INVOCATION_ID") != nil else { return nil }
        let groups = text(of: "/proc/self/cgroup").split(separator: "\n").compactMap { $0.split(separator: "/").last }
        return groups.first { $0.hasSuffix(".service") }.map(String.init)
    }()

    /// This process runs in Triad's own service, or in the copy of its sandbox that `triad check` makes.
    package static var isOwn: Bool { name?.hasPrefix("triad") ?? false }

    /// One line that adds settings to the service and restarts it.
    package static func advice(_ settings: [String]) -> String {
        let lines = (["[Service]"] + settings).map { "'\($0)'" }.joined(separator: " ")
        let folder = "/etc/systemd/system/\(standard).d"
        return
            "add a drop-in: mkdir -p \(folder) && printf '%s\\n' \(lines) >>\(folder)/paths.conf && systemctl daemon-reload "
            + "&& systemctl restart triad"
    }

    /// Whether this is a service's main process whose unit has changed since systemd started it, and whether systemd would start it again.
    package static var needsRestartBySystemd: Bool {
        guard let name, Environment.variable("SYSTEMD_EXEC_PID") == "\(getpid())", let startedMs,
            let unit = folders.map({ "\($0)/\(name)" }).first(where: Disk.isRegularFile)
        else { return false }
        let dropInFolders = folders.map { "\($0)/\(name).d" }
        let dropIns = dropInFolders.reversed().flatMap { folder in
            (Disk.names(in: folder) ?? []).filter { $0.hasSuffix(".conf") }.map { (name: $0, path: "\(folder)/\($0)") }
        }
        let files = [unit] + dropIns.sorted { $0.name < $1.name }.map(\.path)
        let lines = files.map(text).joined(separator: "\n").replacing(" ", with: "").split(separator: "\n")
        func values(of key: String) -> [String] {
            lines.filter { $0.hasPrefix(key) }.map { String($0.dropFirst(key.count)) }
        }
        guard ["always", "on-failure"].contains(values(of: "Restart=").last) else { return false }
        let environmentFiles = values(of: "EnvironmentFile=").map { String($0.trimmingPrefix("-")) }
        // A directory's time shows that a drop-in was removed. `systemctl daemon-reload` recreates the generators' directories, and may
        // load a change that is older than this process.
        let traces = ["/etc/systemd/system", "/run/systemd/generator", "/run/systemd/generator.late"]
        return (files + dropInFolders + environmentFiles + traces).contains { path in
            var facts = stat()
            return stat(path, &facts) == 0
                && Int64(facts.st_ctim.tv_sec) * 1_000 + Int64(facts.st_ctim.tv_nsec / 1_000_000) > startedMs
        }
    }

    /// When this process was forked, in milliseconds since 1970. A restart in place doesn't change it.
    private static var startedMs: Int64? {
        let fields = text(of: "/proc/self/stat").split(separator: ")").last?.split(separator: " ") ?? []
        guard let ticks = fields.dropFirst(19).first.flatMap({ Int64($0) }) else { return nil }
        let sinceBootMs = ticks * 1_000 / Int64(sysconf(Int32(_SC_CLK_TCK)))
        return System.wallMilliseconds() - Int64(System.bootNanoseconds() / 1_000_000) + sinceBootMs
    }

    private static func text(of path: String) -> String {
        String(decoding: (try? Disk().read(path, limit: 1 << 20)) ?? [], as: UTF8.self)
    }
}
