// MachineBoot: a number that changes when this machine reboots, but not when Triad restarts, as in a package upgrade.
//
// Under systemd it follows the kernel's boot id, and in a system container also the start of its init process. Without
// systemd the node may be in any container, so a start after the node was killed counts as a boot too. The file `boot` in the
// data directory tells those starts apart. It matters only within one boot of the kernel, so it is never synced.

import Gossip
import NodeSupport

struct MachineBoot {
    /// The number must fit into a row of metrics.
    private static let largest: UInt64 = 1 << 48

    let number: UInt64
    private let kernel: UInt64
    private let path: String?

    /// - Parameter isAfterCrash: this process has restarted itself.
    init(data: String, isAfterCrash: Bool) {
        let bootID = (try? Disk().read("/proc/sys/kernel/random/boot_id", limit: 64)) ?? []
        var id = ByteReader(SHA256.digest(bootID + Self.containerStart()))
        kernel = id.fixed64() % Self.largest + 1
        path = Environment.variable("NOTIFY_SOCKET") == nil ? "\(data)/boot" : nil
        var saved = ByteReader(path.flatMap { try? Disk().read($0, limit: 64) } ?? [])
        let (savedKernel, former, wasRunning) = (saved.fixed64(), saved.fixed64(), saved.flag())
        if saved.failed || savedKernel != kernel {
            number = kernel
        } else {
            number = wasRunning && !isAfterCrash ? former % Self.largest + 1 : former
        }
    }

    /// When the system container's init process started; empty on other machines. Such a container has its own boot id, but the
    /// unit's sandbox mounts a new /proc, which shows the host's.
    private static func containerStart() -> [UInt8] {
        guard (try? Disk().read("/run/systemd/container", limit: 256)) != nil,
            let status = try? Disk().read("/proc/1/stat", limit: 4096),
            let afterName = status.split(separator: UInt8(ascii: ")")).last
        else { return [] }
        // proc(5): the name is field 2, and `starttime` is field 22.
        return Array(afterName.split(separator: UInt8(ascii: " ")).dropFirst(19).first ?? [])
    }

    /// Without the file, only the kernel's boot id counts.
    func record(isRunning: Bool) {
        guard let path, let file = try? Disk().open(path, .create) else { return }
        defer { Disk().close(file) }
        var writer = ByteWriter()
        writer.fixed64(kernel)
        writer.fixed64(number)
        writer.flag(isRunning)
        try? Disk().write(file, writer.bytes, at: 0)
    }
}
