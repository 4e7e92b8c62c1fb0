// Version: the version number, as text and as nodes exchange it.

package import Synchronization

package enum Version {
    /// The number of commits at build time. It is the patch number, so later builds have higher versions.
    package static let commits = Atomic(0)
    package static let text = "0.2.\(commits.load(ordering: .relaxed))"

    /// The version as one number that nodes exchange: 20 bits each for major, minor and patch.
    package static let number = number(of: text)

    /// The only release that this version upgrades from and downgrades to.
    package static let previous = "0.2.2059"
    package static let upgradeRemedy = "upgrade to \(previous) first, or stop all nodes and then start this version"

    /// Whether a version is older than `previous`. A build without its history is 0.2.0, whatever its age.
    package static func isUnsupported(_ version: UInt64) -> Bool {
        version != 0 && version != number(of: "0.2.0") && version < number(of: previous)
    }

    /// Whether a version refuses a cluster of two.
    package static func lacksPairs(_ version: UInt64) -> Bool {
        isUnsupported(version) || version == number(of: "0.2.2059")
    }

    /// 0 unless the text is three dot-separated numbers.
    package static func number(of text: String) -> UInt64 {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false).map { UInt64($0) ?? .max }
        guard parts.count == 3, parts.allSatisfy({ $0 < 1 << 20 }) else { return 0 }
        return parts.reduce(0) { $0 << 20 | $1 }
    }

    /// nil for 0, which means that the node didn't report a version.
    package static func text(of number: UInt64) -> String? {
        if number == 0 { return nil }
        return [40, 20, 0].map { String(number >> $0 & 0xfffff) }.joined(separator: ".")
    }
}
