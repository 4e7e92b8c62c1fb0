// BanRequest: an operator's ban or unban, as the command line and the status port state it.

package import Gossip
import NodeSupport
package import Proxy

package struct BanRequest: Sendable, Equatable {
    package let action: BanChange.Action
    package let networks: [Network]
    /// Empty for an operator's request.
    package let owner: String

    /// Reads the body of `/admin/ban` or `/admin/unban`.
    package init(_ fields: inout AdminFields, isBan: Bool) throws(AdminRequest.ParseError) {
        var texts = try fields.list("addresses").map { JSONValue($0).text ?? "" }
        if let text = try fields.text("address") { texts.append(text) }
        guard (1...Limits.bansPerChangeMax).contains(texts.count) else {
            throw AdminRequest.ParseError(
                text: "send \"address\", or \"addresses\" with at most \(Limits.bansPerChangeMax)")
        }
        action = try isBan ? Self.ban(for: fields.text("for"), note: fields.text("note")) : .unban
        networks = try texts.map(Self.network)
        owner = try Self.owner(fields.text("owner"))
    }

    package init(_ action: BanChange.Action, _ networks: [Network], owner: String = "") {
        (self.action, self.networks, self.owner) = (action, networks, owner)
    }

    /// An empty name is an error: from a script with an unset variable, it would lift everybody's bans.
    package static func owner(_ name: String?) throws(AdminRequest.ParseError) -> String {
        guard let name, !Limits.isName(name) else { return name ?? "" }
        throw AdminRequest.ParseError(
            text:
                "\"\(name.prefix(80).printable)\" isn't a valid owner; use 1 to \(Limits.nameBytesMax) letters, digits, -, _ and ."
        )
    }

    /// - Parameter duration: nil for a ban that doesn't expire.
    package static func ban(for duration: String?, note: String?) throws(AdminRequest.ParseError) -> BanChange.Action {
        let note = Limits.cut((note ?? "").prefix(Limits.reasonBytesMax).printable)
        guard let duration else { return .ban(durationMs: 0, note: note) }
        guard let span = Quantity.duration(duration), span >= .seconds(1) else {
            throw AdminRequest.ParseError(
                text:
                    "\"\(duration.prefix(40).printable)\" isn't a valid duration; write one unit, from 1s: 90m, 12h or 7d"
            )
        }
        return .ban(durationMs: UInt64(clamping: span.nanoseconds / 1_000_000), note: note)
    }

    package static func network(_ text: String) throws(AdminRequest.ParseError) -> Network {
        guard let network = Network(text) else {
            throw AdminRequest.ParseError(
                text:
                    "\"\(text.prefix(60).printable)\" isn't an address or a network, such as 192.0.2.7 or 2001:db8::/64"
            )
        }
        // A mistyped prefix length would ban far more than was meant.
        guard Network(String(text.prefix { $0 != "/" }))?.address == network.address else {
            throw AdminRequest.ParseError(text: "\(text) isn't the start of a network; did you mean \(network)?")
        }
        return network
    }

    func write(to writer: inout JSONWriter) {
        writer.array("addresses") { writer in for network in networks { writer.element(network.shortText) } }
        if !owner.isEmpty { writer.field("owner", owner) }
        guard case .ban(let durationMs, let note) = action else { return }
        if durationMs > 0 { writer.field("for", "\(durationMs)ms") }
        writer.field("note", note)
    }
}
