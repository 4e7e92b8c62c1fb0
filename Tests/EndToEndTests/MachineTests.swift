// MachineTests: nodes on machines that aren't what a cluster would like: a disk that takes 400 ms for a write, a clock that is
// an hour behind, a node that is there for the majority only.
//
// A library before the system's own makes a disk slow and a clock late, while there is a file that says so in the node's
// directory. It is compiled here, so these tests need a C compiler.

import Glibc
import Proxy
import Testing

@testable import NodeLab

private enum Preload {
    private static let source = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <time.h>
        #include <unistd.h>
        static int is(const char *what) {
            char path[4096];
            snprintf(path, sizeof path, "%s/%s", getenv("MACHINE"), what);
            return access(path, F_OK) == 0;
        }
        static int sync_with(const char *name, int file) {
            if (is("slow-disk")) usleep(400000);
            return ((int (*)(int))dlsym(RTLD_NEXT, name))(file);
        }
        int fsync(int file) { return sync_with("fsync", file); }
        int fdatasync(int file) { return sync_with("fdatasync", file); }
        int clock_gettime(clockid_t clock, struct timespec *time) {
            int code = ((int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime"))(clock, time);
            if (clock == CLOCK_REALTIME && is("late-clock")) time->tv_sec -= 3600;
            return code;
        }

        """

    /// The library; nil without a compiler.
    static let library: String? = {
        let folder = "/tmp/triad-machine-\(getpid())"
        let path = "\(folder)/machine.so"
        let script =
            "for c in cc clang; do $c -shared -fPIC -o \(path) \(folder)/machine.c -ldl 2>/dev/null && exit; done; exit 1"
        guard getuid() == 0, (try? LabSystem.makeDirectory(folder)) != nil,
            (try? LabSystem.write("\(folder)/machine.c", source)) != nil,
            let pid = try? LabSystem.spawn(.init(command: ["sh", "-c", script]))
        else { return nil }
        return LabSystem.exitCode(pid, wait: true) == 0 ? path : nil
    }()

    /// What comes before a node's command: `$4` is its configuration file.
    static var through: [String] {
        ["sh", "-c", "export MACHINE=$(dirname \"$4\") LD_PRELOAD=\(library ?? ""); exec \"$@\"", "sh"]
    }
}

extension LabCluster {
    /// What is amiss with a node's machine from now on.
    fileprivate func set(_ fault: String, of node: String) throws {
        try LabSystem.write("\(directory(node))/\(fault)", "")
    }

    fileprivate func mend(_ fault: String, of node: String) { unlink("\(directory(node))/\(fault)") }

    fileprivate func says(_ text: String, at node: String) -> Bool {
        status(node)?.problems.contains { $0.contains(text) } ?? false
    }
}

extension ClusterTests {
    @Test(.enabled(if: Preload.library != nil, "a C compiler")) func aSlowDiskElectsAndTakesOver() throws {
        let options = LabClusterOptions(fencing: "auto", through: Preload.through)
        try EndToEnd.withCluster(options, isPatient: true) { story in
            let (cluster, lab) = (story.cluster, story.lab)
            let leader = try cluster.waitForOwner()
            let others = lab.nodes.filter { $0 != leader }
            try cluster.set("slow-disk", of: others[0])
            _ = try cluster.operate(["weight", "api/api_1", "50"], at: leader)
            try lab.wait("\(others[0]) says that its disk is slow") { cluster.says("disk is slow", at: others[0]) }

            // A vote takes longer than an election timeout, and is needed.
            try cluster.killAll(leader)
            let next = try cluster.waitForOwner(besides: leader)
            try cluster.bringBack(leader)
            try cluster.waitUntilSettled()

            // All of them, and a planned move.
            for node in lab.nodes { try cluster.set("slow-disk", of: node) }
            let target = try #require(lab.nodes.first { $0 != next })
            try #require(try cluster.operate(["handover", "--to", target], at: next).code == 0)
            try #require(try cluster.waitForOwner(besides: next) == target)
            for node in lab.nodes { cluster.mend("slow-disk", of: node) }
        }
    }

    @Test(.enabled(if: Preload.library != nil, "a C compiler")) func anEmptyDiskAndALateClockJoin() throws {
        let options = LabClusterOptions(fencing: "auto", through: Preload.through)
        try EndToEnd.withCluster(options) { story in
            let (cluster, lab) = (story.cluster, story.lab)
            let leader = try cluster.waitForOwner()
            let late = try #require(lab.nodes.first { $0 != leader })
            try cluster.killAll(late)
            try lab.wait("\(late) is gone") { try cluster.processes(late).isEmpty }
            let data = "\(cluster.directory(late))/data"
            for file in ["lock", "log", "log.new"] { unlink("\(data)/\(file)") }
            try cluster.set("late-clock", of: late)
            try cluster.bringBack(late)
            // The others know its life before, and refuse what it says under an earlier number.
            try cluster.waitForAgreement("\(late) takes part")
            try lab.wait("all hear \(late)") { !lab.nodes.contains { cluster.says("\(late) is unreachable", at: $0) } }
            let log = LabSystem.readText("\(lab.directory)/\(late).log") ?? ""
            try story.holds(log.contains("its clock was behind"), "its log names the clock")
        }
    }

    @Test(.enabled(if: LabSystem.find("nft") != nil, "needs nft")) func aLeaderThatIsToVoteOnlyMovesTheVIP() throws {
        try EndToEnd.withCluster(LabClusterOptions(fencing: "auto"), isPatient: true) { story in
            let (cluster, lab) = (story.cluster, story.lab)
            let witness = try cluster.waitForOwner()
            let others = lab.nodes.filter { $0 != witness }
            let window = try story.window {
                for node in lab.nodes {
                    let path = "\(cluster.directory(node))/triad.json5"
                    let text = try #require(LabSystem.readText(path))
                    try LabSystem.write(
                        path, text.replacing("{ id: \"\(witness)\",", with: "{ id: \"\(witness)\", votesOnly: true,"))
                    lab.signal(try #require(cluster.nodes[node]), SIGHUP, group: false)
                }
            } until: {
                try cluster.waitForOwner(besides: witness)
            }
            try window.require("the leader is to vote only", .init())
            let refused = try cluster.operate(["handover", "--to", witness], at: others[0])
            try story.holds(refused.code != 0, "nobody sends the VIP there")

            // With its vote the other one takes over.
            let owner = try cluster.waitForOwner(besides: witness)
            try cluster.killAll(owner)
            try #require(try cluster.waitForOwner(besides: owner) != witness)
            try cluster.bringBack(owner)
            try cluster.waitUntilSettled()
        }
    }
}
