// Cloudflare: changes TXT records through version 4 of Cloudflare's API.
//
// The API finds the zone, not DNS, which a local resolver could mislead. A record is found by its value, not by an ID
// that only its creator would know.

import Glibc
import Gossip
import NodeConfiguration
import NodeHTTPClient
import NodeSupport
import Proxy

final class Cloudflare: DNSProvider {
    private enum Limit {
        static let timeoutMs = 30_000
        static let bodyBytes = 1 << 20
        static let pages = 50
        static let ttlSeconds = 120
        /// A request waits for a rate limit that ends this soon. A longer one postpones the order.
        static let pause = Duration.seconds(10)
        static let attempts = 3
    }

    private let credentials: DNSCredentials
    /// By domain; nil if the domain is not a zone of the account.
    private var zoneIDs: [String: String?] = [:]
    private var tls: TLSClient?

    init(_ credentials: DNSCredentials) { self.credentials = credentials }

    func add(_ record: TXTRecord) throws(DNSError) {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("type", "TXT")
            writer.field("name", record.name)
            writer.field("content", "\"\(record.value)\"")
            writer.field("ttl", Limit.ttlSeconds)
        }
        try request("POST", try recordsPath(record), body: writer.bytes, .editRecords)
    }

    func delete(_ record: TXTRecord) throws(DNSError) {
        for id in try ids(of: record) { try request("DELETE", "\(try recordsPath(record))/\(id)", .editRecords) }
    }

    func has(_ record: TXTRecord) throws(DNSError) -> Bool? { try !ids(of: record).isEmpty }

    private func ids(of record: TXTRecord) throws(DNSError) -> [String] {
        try list("\(try recordsPath(record))?type=TXT&name=\(record.name)", .editRecords).filter {
            CloudflareResponse.hasName($0, record.name) && $0["content"].text?.filter { $0 != "\"" } == record.value
        }.compactMap(CloudflareResponse.id)
    }

    /// The path of the records of the closest zone above the record.
    private func recordsPath(_ record: TXTRecord) throws(DNSError) -> String {
        for domain in DNSName.ancestry(of: record.name).dropLast() where !domain.hasPrefix("_") {
            if !zoneIDs.keys.contains(domain) {
                let zones = try list("zones?name=\(domain)", .readZones).filter {
                    CloudflareResponse.hasName($0, domain)
                }
                // A domain that moves between accounts is in both.
                let zone = zones.first { $0["status"].text == "active" } ?? zones.first
                zoneIDs.updateValue(zone.flatMap(CloudflareResponse.id), forKey: domain)
            }
            if case let id?? = zoneIDs[domain] { return "zones/\(id)/dns_records" }
        }
        throw DNSError(
            description:
                "the token sees no zone for it at Cloudflare; give the token the permission Zone:Read for the zone, "
                + "or set acme: { challenge: \"http\" } for a certificate whose domain is elsewhere")
    }

    private func list(_ query: String, _ permission: CloudflareResponse.Permission) throws(DNSError) -> [JSONValue] {
        var all: [JSONValue] = []
        for page in 1...Limit.pages {
            let json = try request("GET", "\(query)&per_page=50&page=\(page)", permission)
            all.append(contentsOf: json["result"].elements)
            if page >= json["result_info"]["total_pages"].integer { return all }
        }
        throw DNSError(
            description: "Cloudflare lists more than \(Limit.pages) pages for it; delete its old TXT records")
    }

    @discardableResult
    private func request(
        _ method: String, _ path: String, body: [UInt8]? = nil, _ permission: CloudflareResponse.Permission
    ) throws(DNSError) -> JSONValue {
        let names = [permission == .readZones ? "CF_ZONE_API_TOKEN" : "", "CF_DNS_API_TOKEN"]
        let token = names.first { credentials[$0] != nil }
        var fields = [("X-Auth-Email", credentials["CF_API_EMAIL"]), ("X-Auth-Key", credentials["CF_API_KEY"])]
        if let token { fields = [("Authorization", credentials[token].map { "Bearer \($0)" })] }
        var attempts = 0
        while true {
            attempts += 1
            let response = CloudflareResponse(try send(method, path, fields, body))
            guard var error = response.error(of: token ?? "CF_API_KEY", permission, credentials) else {
                return response.json
            }
            error.isInDoubt = error.isInDoubt && method != "GET"
            guard let pause = error.retryAfter, pause <= Limit.pause, attempts < Limit.attempts else { throw error }
            usleep(UInt32(clamping: pause.nanoseconds / 1_000))
        }
    }

    private func send(
        _ method: String, _ path: String, _ fields: [(String, String?)], _ body: [UInt8]?
    ) throws(DNSError) -> HTTPAnswer {
        guard let url = credentials.cloudflareURL else {
            throw DNSError(description: "CLOUDFLARE_BASE_URL isn't a URL")
        }
        let request = clientRequest(
            method: method, "\(url.path)\(url.path.hasSuffix("/") ? "" : "/")\(path)", host: url.authority,
            fields + [("User-Agent", "triad/\(Version.text)")], body: body, type: "application/json")
        do {
            if tls == nil, !url.isPlain { tls = try TLSClient(TLSClientSettings(name: url.host)) }
            return try HTTPCall(timeoutMs: Limit.timeoutMs, bodyBytesMax: Limit.bodyBytes).send(
                request, to: HostName(name: url.host, port: url.port), over: tls)
        } catch {
            throw DNSError(
                description: "request to \(url.authority) failed: \(credentials.redacting("\(error)"))",
                isInDoubt: method != "GET" && (error as? HTTPError)?.wasSent == true)
        }
    }
}
