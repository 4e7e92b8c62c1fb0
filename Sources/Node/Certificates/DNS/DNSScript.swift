// DNSScript: changes TXT records by running `acme.dns.command` or lexicon. The credentials are in the script's
// environment, never in its arguments, and are removed from its error output.

import NodeConfiguration
import NodeSupport

final class DNSScript: DNSProvider {
    private static let timeout = Duration.seconds(60)

    private let settings: Configuration.DNSSection
    private let publicDNS: PublicDNS
    private lazy var lexiconProblem = Lexicon.problem(with: settings)

    init(_ settings: Configuration.DNSSection, _ publicDNS: PublicDNS) {
        (self.settings, self.publicDNS) = (settings, publicDNS)
    }

    func add(_ record: TXTRecord) throws(DNSError) { try change(record, adds: true) }

    func delete(_ record: TXTRecord) throws(DNSError) { try change(record, adds: false) }

    func has(_ record: TXTRecord) -> Bool? { nil }

    private func change(_ record: TXTRecord, adds: Bool) throws(DNSError) {
        guard case .lexicon(let provider) = settings.provider else {
            _ = try run(settings.command + [adds ? "present" : "cleanup", "\(record.name).", record.value])
            return
        }
        if let lexiconProblem { throw DNSError(description: lexiconProblem) }
        let program = Subprocess.find("lexicon") ?? "lexicon"
        // Without `--delegated`, lexicon takes the registered domain for the zone.
        let zone = settings.credentials["LEXICON_DELEGATED"] ?? publicDNS.zone(of: record.name)?.name
        let options = zone.map { ["--delegated=\($0)"] } ?? []
        let arguments = [
            "--config-dir=/", provider, adds ? "create" : "delete", zone ?? record.name, "TXT",
            "--name=\(record.name).",
            "--content=\(record.value)", "--output=JSON",
        ]
        // lexicon would keep a cache in the home directory.
        let result: String
        do { result = try run([program] + options + arguments, ["TLDEXTRACT_CACHE_PATH=/dev/null"]) } catch {
            var failure = error
            failure.description += "; if the credentials are right, install a newer dns-lexicon from PyPI"
            throw failure
        }
        // Some providers report the deletion of a missing record as false too.
        if adds, result == "false" {
            throw DNSError(description: "lexicon reports that \(provider) refused the record", isInDoubt: true)
        }
    }

    /// - Returns: the last line of output.
    private func run(_ command: [String], _ variables: [String] = []) throws(DNSError) -> String {
        let environment = settings.credentials.values.map { "\($0)=\($1)" } + variables + [Subprocess.pathEntry]
        // As a question, the script dies with this process. Otherwise it could add a record after the cleanup.
        let job = EventJob(
            command: command, timeoutMs: Self.timeout.wholeMilliseconds, environment: environment, isQuestion: true)
        switch job.run() {
        case .done(let output): return output
        case .failed(let problem): throw DNSError(description: settings.credentials.redacting(problem), isInDoubt: true)
        case .killed(let path):
            throw DNSError(
                description: "\(path) timed out after \(Quantity.text(Self.timeout)) and was killed", isInDoubt: true)
        }
    }
}
