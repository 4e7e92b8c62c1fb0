// PageSections: the page's tables of bans, certificates and leadership checks.

import NodeCertificates
import NodeStatus
import NodeSupport
import Proxy

extension BanList {
    func write(to page: inout HTMLWriter, canChange: Bool) {
        let disabled = canChange ? "false" : "true"
        page.raw("<h2 id=\"bans\">Bans ")
        page.element("small", count == 0 ? "none" : "\(count)")
        page.raw("</h2><p class=\"act\">")
        page.button("Ban", ["data-act": "ban", "aria-disabled": disabled])
        if count > 0 {
            page.button("Unban", ["data-act": "unban", "aria-disabled": disabled])
            page.button("List", ["data-act": "bans"])
        }
        page.raw("</p><ul id=\"banned\"></ul>")
        let shown = latest
        guard !shown.isEmpty else { return }
        let columns = [("client", ""), ("when", ""), ("expires", ""), ("owner", ""), ("note", "wide"), ("", "acts")]
        page.table("Latest bans", columns) { page in
            for ban in shown {
                page.open("tr", ["id": "ban-\(ban.network)\(ban.owner.isEmpty ? "" : "@")\(ban.owner)", "role": "row"])
                page.element("th", ban.network, ["role": "rowheader", "scope": "row"])
                page.cell("when") { $0.time(wallTime(ban.sinceMs), .date) }
                page.cell("expires", remainingSeconds(ban).map { "in \(StatusText.shortSpan($0))" } ?? "never")
                page.cell("owner", ban.owner)
                page.cell("note", ban.note, "wide")
                page.cell("", "acts") { page in
                    page.raw("<span class=\"act\">")
                    page.button("Unban", ["data-act": "unban", "data-address": ban.network, "aria-disabled": disabled])
                    page.raw("</span>")
                }
                page.close("tr")
            }
        }
    }
}

extension StatusCertificates {
    static func write(_ report: StatusReport, to page: inout HTMLWriter) {
        guard !report.certificates.isEmpty else { return }
        let served = Set(report.certificates.map(\.fingerprint))
        // By the fingerprint of the certificate that they renew; nil for orders that have none yet.
        let orders = Dictionary(grouping: report.orders) { order in
            (order.certificate?.certificate.fingerprint).flatMap { served.contains($0) ? $0 : nil }
        }
        page.raw("<h2 id=\"certificates\">Certificates</h2>")
        page.table("Certificates", [("names", ""), ("key", ""), ("expires", ""), ("source", "wide")]) { page in
            let now = Int(System.wallMilliseconds() / 1_000)
            for order in orders[nil] ?? [] {
                page.open("tr", ["id": "order-\(order.id)", "role": "row"])
                page.cell("names", order.site.names.joined(separator: ", "))
                page.cell("key", "–")
                page.cell("expires", "–")
                writeSource([order], report, to: &page)
                page.close("tr")
            }
            for certificate in report.certificates.sorted(by: { $0.validUntil < $1.validUntil }) {
                let isDue = report.needsRenewal(certificate, now: now)
                page.open("tr", ["id": "certificate-\(certificate.fingerprint.prefix(16))", "role": "row"])
                page.cell("names", certificate.names.joined(separator: ", "))
                page.cell("key", certificate.keyKind.rawValue)
                page.cell("expires", certificate.lastDay, isDue ? "bad" : "")
                if let own = orders[certificate.fingerprint] {
                    writeSource(own, report, to: &page)
                } else {
                    page.cell("source", certificate.file, "wide soft")
                }
                page.close("tr")
            }
        }
    }

    private static func writeSource(_ orders: [SitePlan], _ report: StatusReport, to page: inout HTMLWriter) {
        let texts = orders.map { "\(WebAddress($0.directory)?.host ?? "ACME"): \($0.text(hasQuorum: report.quorum))" }
        page.cell("source", texts.joined(separator: "; "), orders.contains { $0.failures > 0 } ? "wide bad" : "wide")
    }
}

extension StatusReport {
    func writeChecks(to page: inout HTMLWriter) {
        guard !checks.isEmpty else { return }
        page.raw("<h2 id=\"checks\">Checks</h2>")
        page.table("Leadership checks", [("node", ""), ("check", ""), ("result", ""), ("last output", "")]) { page in
            for (node, check) in checks {
                page.open("tr", ["role": "row", "class": check.state == .failing ? "bad" : ""])
                page.element("th", node, ["role": "rowheader", "scope": "row"])
                page.cell("check", check.name)
                page.cell("result") {
                    $0.mark(check.state.rawValue, [.passing: "up", .failing: "down"][check.state] ?? "odd")
                }
                page.cell("last output", check.output.isEmpty ? "–" : check.output, "wide")
                page.close("tr")
            }
        }
    }
}
