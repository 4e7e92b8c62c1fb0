// Lexicon: checks a `lexicon:NAME` provider and the names of its credentials against the installed lexicon. Blocks.

package import NodeConfiguration
import NodeSupport

package enum Lexicon {
    private static let timeoutMs: UInt64 = 10_000

    /// Why lexicon can't work with these settings on this machine; nil if it can, or isn't the provider.
    package static func problem(with settings: Configuration.DNSSection) -> String? {
        guard case .lexicon(let provider) = settings.provider else { return nil }
        guard Subprocess.find("lexicon") != nil else {
            return
                "lexicon is not installed, or not in the service's PATH; install dns-lexicon from PyPI (see wildcards.md)"
        }
        // On a machine that is too busy for this, the real call reports the problem.
        guard let (help, end) = Subprocess.output(of: "lexicon", [provider, "--help"], timeoutMs: timeoutMs) else {
            return nil
        }
        if help.contains("invalid choice") { return "lexicon has no provider \(provider); `lexicon --help` lists them" }
        if end != .exited(0) { return "lexicon doesn't start: \(Array(help.utf8)[...].lastLine)" }
        let prefix = "LEXICON_\(provider.uppercased())_"
        let known = help.split(whereSeparator: \.isWhitespace).filter { $0.hasPrefix("--") }.map {
            prefix + $0.dropFirst(2).uppercased().replacing("-", with: "_")
        }
        // lexicon also reads a name without its AUTH_.
        let unknown = settings.credentials.values.keys.filter { name in
            name.hasPrefix(prefix) && !known.contains { $0 == name || $0.replacing("_AUTH_", with: "_") == name }
        }
        return unknown.min().map { "lexicon doesn't know \($0); \(Nearest.suggestion($0, in: known))" }
    }
}
