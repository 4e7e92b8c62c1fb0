// ProcessorFact: a node that is short of CPU time. Each node measures its own, and all nodes report it.

import NodeSupport

package struct ProcessorFact: Fact {
    package var node = ""
    /// Requests recently had to wait for CPU time.
    var isShort: Bool
    /// The CPUs that the process may use: its cgroup limit, or all CPUs of the machine.
    var limit: Double
    /// How often the kernel has throttled the process at that limit.
    var standstills: Int
    /// Recent steal time: the fraction of CPU time that the hypervisor withheld.
    var stolen: Double

    package init(isShort: Bool = false, limit: Double = 0.0, standstills: Int = 0, stolen: Double = 0.0) {
        self.isShort = isShort
        self.limit = limit
        self.standstills = standstills
        self.stolen = stolen
    }

    package var problems: [Problem] {
        var problems: [Problem] = []
        if isShort {
            problems.append(
                Problem(
                    .warning, .cpuShort, node: node,
                    "node \(node) is short of CPU time, which delays requests but doesn't move the VIP: it is limited to "
                        + "\((limit * 100).rounded() / 100) CPUs and was throttled \(StatusText.count(standstills, "time")); raise the "
                        + "limit (`cpus` of a container, CPUQuota of a systemd unit)"))
        }
        if stolen >= 0.1 {
            problems.append(
                Problem(
                    .notice, .cpuStolen, node: node,
                    "node \(node) loses CPU time to its hypervisor: \(Int(stolen * 100))% steal time recently (`st` in `top`); move "
                        + "the virtual machine, or give it dedicated CPUs"))
        }
        return problems
    }
}

extension NodeRow {
    /// The CPU fields of the row, which holds fractions as thousandths.
    package var processor: ProcessorFact {
        get {
            ProcessorFact(
                isShort: self[.cpuShort] > 0, limit: Double(self[.cpuLimit]) / 1000,
                standstills: Int(clamping: self[.cpuStandstills]), stolen: Double(self[.cpuStolen]) / 1000)
        }
        set {
            (self[.cpuShort], self[.cpuLimit]) = (newValue.isShort ? 1 : 0, UInt64(newValue.limit * 1000))
            self[.cpuStandstills] = UInt64(clamping: newValue.standstills)
            self[.cpuStolen] = UInt64(newValue.stolen * 1000)
        }
    }
}
