// Timeouts: the top-level `timeouts`, and their overrides in frontends and backends.

import Gossip
import Proxy

extension Configuration {
    package struct Timeouts: Sendable, Equatable {
        /// The data plane's timeouts.
        var proxy = ProxyTimeouts()
        /// nil if the file lacks the key.
        private var writtenDrain: Duration?

        /// How long open connections may take to finish at a handover or stop.
        package var drain: Duration { writtenDrain ?? Self.standardDrain }
        /// The same for the requests of a stopping node whose VIP has moved, which delay no other client. The unit file
        /// and compose.yaml allow 30s for a stop.
        package var requestDrain: Duration { writtenDrain ?? .seconds(25) }

        private static let standardDrain = Duration.seconds(5)

        /// The longest drain, which also bounds how long a command waits for a handover.
        package static let drainMax = Duration.seconds(3600)

        /// The data plane's timeouts, by their key names.
        enum Span: String, Sendable, CaseIterable {
            case connect, queue, request, client, server, keepAlive, tunnel, halfClosed, idleServer

            fileprivate var definition: (setting: WritableKeyPath<ProxyTimeouts, Int>, meaning: String) {
                switch self {
                case .connect:
                    (\.connectMs, "The time limit for connecting to a server. Triad then tries another server.")
                case .queue:
                    (\.queueMs, "How long a request may wait in the queue while all servers are at `maxConnections`.")
                case .request: (\.requestMs, "The time limit for a client to send the request line and all headers.")
                case .client:
                    (\.clientMs, "How long a client may stall while it sends a body or reads a response.")
                case .server: (\.serverMs, "How long a server may stall before or during its response.")
                case .keepAlive: (\.keepAliveMs, "How long an idle client connection stays open between requests.")
                case .tunnel: (\.tunnelMs, "How long a TCP or WebSocket connection may be idle.")
                case .halfClosed:
                    (\.halfClosedMs, "How long a TCP or WebSocket connection may be idle after one side has closed it.")
                case .idleServer: (\.idleServerMs, "How long an idle server connection is kept for reuse.")
                }
            }

            /// Open connections, which no canary includes, may be idle for as long as `tunnel` allows.
            fileprivate var impact: Impact {
                guard self == .tunnel else { return .canary }
                return .canary.consent(if: .shortened(inherited: Timeouts()[self]), "reset idle connections")
            }

            fileprivate static let range = Duration.milliseconds(10)...Duration.seconds(86400)
        }

        subscript(span: Span) -> Duration {
            get { .milliseconds(proxy[keyPath: span.definition.setting]) }
            set { proxy[keyPath: span.definition.setting] = newValue.wholeMilliseconds }
        }

        /// The timeouts with a frontend's or backend's overrides applied; nil if there are no overrides.
        func settings(with own: OwnTimeouts) -> ProxyTimeouts? {
            own.isEmpty ? nil : own.reduce(into: self) { $0[$1.key] = $1.value }.proxy
        }

        static let keyTable = KeyTable("timeouts", "Timeouts for clients and servers.", Timeouts()) {
            for span in Span.allCases {
                Key(span.rawValue, \.[span], .duration(Span.range), span.definition.meaning, onChange: span.impact)
            }
            Key(
                "drain", optional: \.writtenDrain, .duration(.zero...drainMax),
                "How long open connections may take to finish when a node stops, or hands over without the gate. By default 5s, and 25s for the requests of a stopping node whose VIP has moved.",
                onChange: .harmless
            ) { .span($0 ?? standardDrain) }
        }
    }

    /// A frontend's or backend's overrides of the top-level `timeouts`.
    typealias OwnTimeouts = [Timeouts.Span: Duration]
}

extension Configuration.Timeouts {
    static let frontendKeyTable = keyTable(
        "frontends[].timeouts", "Overrides the top-level client `timeouts` for this frontend.",
        of: [.request, .client, .keepAlive])
    static let backendKeyTable = keyTable(
        "backends[].timeouts", "Overrides the top-level server `timeouts` for this backend.",
        of: [.queue, .connect, .server, .tunnel, .halfClosed, .idleServer])

    private static func keyTable(
        _ path: String, _ about: String, of spans: [Span]
    ) -> KeyTable<Configuration.OwnTimeouts> {
        KeyTable(path, about, [:]) {
            for span in spans {
                Key(
                    span.rawValue, optional: \.[span], .duration(Span.range),
                    "\(span.definition.meaning) By default `timeouts.\(span.rawValue)`.", onChange: span.impact
                )
            }
        }
    }
}

extension Form where Value == Configuration.OwnTimeouts {
    /// - Parameter table: the timeouts that may be overridden.
    static func ownTimeouts(_ table: KeyTable<Value>) -> Form {
        Form(
            .object(table),
            digested: { own in
                .named(
                    Configuration.Timeouts.Span.allCases.compactMap { span in
                        own[span].map { ("timeouts.\(span.rawValue)", "\($0.nanoseconds)") }
                    })
            }, read: { $1.object($0, table)?.value })
    }
}
