// Needs: traits that skip a test on a machine that can't run it, and say why.

import Testing

/// Being root isn't enough: an unprivileged container lacks CAP_SYS_ADMIN and CAP_NET_ADMIN.
private let canCreateNamespaces =
    runShell("(command -v pgrep && unshare --net --mount ip link add one type veth peer name two) >/dev/null 2>&1") == 0

extension Trait where Self == ConditionTrait {
    static var needsNamespaces: Self {
        .enabled(if: canCreateNamespaces, "needs root, iproute2, procps and permission to create network namespaces")
    }

    static func needs(_ program: String) -> Self {
        .enabled(if: runShell("command -v \(program) >/dev/null") == 0, "needs \(program)")
    }
}
