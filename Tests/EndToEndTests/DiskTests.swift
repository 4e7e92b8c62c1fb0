// DiskTests: nodes whose disk gets full, or turns read-only because it fails: real file systems, each in a mount
// namespace of its own, so that they go with the node whatever happens.

import Glibc
import Proxy
import Testing

@testable import NodeLab

/// What a node's data directory is on.
private enum Volume {
    /// 3 MB in memory.
    static let small = "mount -t tmpfs -o size=3m,mode=700 tmpfs \"$d/data\""
    /// ext4 in a file, which turns read-only when it finds an error.
    static let failing =
        "[ -e \"$d/image\" ] || { truncate -s 8M \"$d/image\"; mkfs.ext4 -q \"$d/image\"; }; "
        + "mount -o loop,errors=remount-ro \"$d/image\" \"$d/data\""

    /// What comes before a node's command: `$4` is its configuration file.
    static func through(_ mount: String) -> [String] {
        let script = "d=$(dirname \"$4\"); mkdir -p \"$d/data\"; \(mount) && exec \"$@\""
        return ["unshare", "--mount", "sh", "-c", script, "sh"]
    }

    /// Loop devices and ext4 are not everywhere.
    static let canFail: Bool = {
        let script =
            "d=$(mktemp -d); mkdir $d/data; { \(failing); } 2>/dev/null; code=$?; umount $d/data; rm -r $d; exit $code"
        guard getuid() == 0, let pid = try? LabSystem.spawn(.init(command: ["unshare", "--mount", "sh", "-c", script]))
        else { return false }
        return LabSystem.exitCode(pid, wait: true) == 0
    }()
}

extension LabCluster {
    /// A path below a node's directory, as that node sees it.
    fileprivate func seen(_ path: String, by node: String) throws -> String {
        guard let pid = nodes[node]?.pid else { throw LabProblem("\(node) was never started") }
        return "/proc/\(pid)/root\(directory(node))/\(path)"
    }

    fileprivate func fillDisk(of node: String) throws {
        let path = try seen("data/filler", by: node)
        let descriptor = open(path, O_WRONLY | O_CREAT, 0o600)
        guard descriptor >= 0 else { throw LabProblem(call: path) }
        defer { close(descriptor) }
        let page = [UInt8](repeating: 1, count: 4096)
        while write(descriptor, page, page.count) > 0 {}
    }

    fileprivate func cannotWrite(_ node: String) -> Bool {
        status(node)?.problems.contains { $0.contains("can't write its state") } ?? false
    }

    /// Changes a weight, at a node.
    fileprivate func setWeight(_ weight: Int, at node: String) throws -> LabAnswer {
        try operate(["weight", "api/api_1", "\(weight)"], at: node)
    }

    /// Changes weights until a node says that it can't write.
    /// - Returns: the weight that was acknowledged last.
    fileprivate func changeUntil(_ node: String, cannotWrite what: String, at asked: String) throws -> Int {
        var weight = 10
        for _ in 0..<200 {
            if cannotWrite(node) { return weight }
            let answer = try setWeight(weight + 1, at: asked)
            guard answer.code == 0 else { throw LabProblem("weight \(weight + 1): \(answer.errors)") }
            weight += 1
        }
        throw LabProblem("\(node) never says that \(what)")
    }

    fileprivate func hasWeight(_ weight: Int) -> (LabStatus) -> Bool {
        { status in status.servers.contains { $0.id == "api_1" && $0.weight == weight } }
    }
}

extension OperationTests {
    @Test func fullDisksEndNothing() throws {
        let options = LabClusterOptions(fencing: "auto", through: Volume.through(Volume.small))
        try EndToEnd.withCluster(options, isPatient: true) { story in
            let (cluster, lab) = (story.cluster, story.lab)
            let leader = try cluster.waitForOwner()
            let others = lab.nodes.filter { $0 != leader }
            try story.window {
                for node in lab.nodes { try cluster.fillDisk(of: node) }
                for weight in 11...40 {
                    let answer = try cluster.setWeight(weight, at: others[0])
                    try #require(answer.code == 0, "\(answer.errors)")
                }
            } until: {
                try cluster.waitForAgreement("weight 40", cluster.hasWeight(40))
            }.require("all disks are full", .init())
            // Votes have their room, too.
            try cluster.killAll(leader)
            try story.waitForTakeOver(from: leader)
            try #require(try cluster.setWeight(41, at: others[0]).code == 0)
            try lab.wait("nobody complains") { others.allSatisfy { !cluster.cannotWrite($0) } }
            try cluster.bringBack(leader)
            try cluster.waitForAgreement("everyone is back", cluster.hasWeight(41))
        }
    }

    @Test(.enabled(if: Volume.canFail, "loop devices and ext4")) func ownerStaysWhenAllDisksFail() throws {
        let options = LabClusterOptions(fencing: "auto", through: Volume.through(Volume.failing))
        try EndToEnd.withCluster(options, isPatient: true) { story in
            let (cluster, lab) = (story.cluster, story.lab)
            let leader = try cluster.waitForOwner()
            let term = try cluster.view(leader).term
            try story.window {
                for node in lab.nodes { try failFileSystem(cluster, node) }
                try #require(try cluster.setWeight(20, at: leader).code != 0, "no disk has it")
                try lab.wait("every node complains") { lab.nodes.allSatisfy { cluster.cannotWrite($0) } }
            } until: {
                let refused = try cluster.setWeight(30, at: leader)
                LabSystem.say("  \(refused.errors)")
                try #require(refused.code != 0 && lab.nodes.allSatisfy { refused.errors.contains($0) })
            }.require("all file systems turned read-only", .init())
            try #require(try cluster.owner() == leader && cluster.view(leader).term == term)
        }
    }

    @Test(.enabled(if: Volume.canFail, "loop devices and ext4")) func failingFileSystemIsSaid() throws {
        let options = LabClusterOptions(fencing: "auto", through: Volume.through(Volume.failing))
        try EndToEnd.withCluster(options, isPatient: true) { story in
            let (cluster, lab) = (story.cluster, story.lab)
            let leader = try cluster.waitForOwner()
            let others = lab.nodes.filter { $0 != leader }
            let failing = others[0]
            var last = 0
            try story.window {
                try failFileSystem(cluster, failing)
                last = try cluster.changeUntil(failing, cannotWrite: "its disk is read-only", at: leader)
            } until: {
                try cluster.waitForAgreement("weight \(last)", among: [leader, others[1]], cluster.hasWeight(last))
            }.require("\(failing)'s file system turned read-only", .init())
            let view = try cluster.view(failing)
            LabSystem.say("  \(failing): \(view.role), \(view.problems)\n")
            try #require(view.role == "follower" && !cluster.hasEnded(failing))
            // The leader, whose disk works, is asked to make way for it in vain.
            try #require(try cluster.operate(["handover", "--to", failing], at: leader).code != 0)
            // Mounted again (its namespace went with it), it has what it had and catches up.
            try cluster.killAll(failing)
            try cluster.bringBack(failing)
            try cluster.waitForAgreement("it caught up", cluster.hasWeight(last))
            try lab.wait("\(failing) can write") { cluster.status(failing)?.problems.isEmpty == true }
        }
    }

    /// As if the kernel had found the file system damaged.
    private func failFileSystem(_ cluster: LabCluster, _ node: String) throws {
        let pid = try #require(cluster.nodes[node]?.pid)
        let mounts = LabSystem.readText("/proc/\(pid)/mounts") ?? ""
        let line = try #require(mounts.split(separator: "\n").first { $0.contains("\(cluster.directory(node))/data ") })
        let device = try #require(line.split(separator: " ").first?.split(separator: "/").last)
        try LabSystem.write("/sys/fs/ext4/\(device)/trigger_fs_error", "test\n")
    }
}
