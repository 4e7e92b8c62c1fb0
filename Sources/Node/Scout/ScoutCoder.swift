// ScoutCoder: encodes and decodes the messages between the main process and the scout. Each function serves both
// directions: it writes its argument, or replaces it with the value that it reads. So encoder and decoder can't
// diverge.
//
// Decoding never traps; any error invalidates the whole message (`isComplete`).

import Gossip
import Proxy

struct ScoutCoder {
    /// The message type.
    let kind: UInt8
    /// nil: the coder is encoding.
    private var reader: ByteReader?
    private var writer = ByteWriter()
    // Values that many settings share are encoded once.
    private var caBundles: [CABundle] = []
    private var certificates: [TLSCertificate] = []

    /// Starts encoding a message.
    init(kind: UInt8) {
        self.kind = kind
        writer.byte(kind)
    }

    /// Starts decoding a message.
    init(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        kind = reader.byte()
        self.reader = reader
    }

    /// The encoded message.
    var bytes: [UInt8] { writer.bytes }
    /// The whole message was decoded without an error.
    var isComplete: Bool { reader?.finished ?? true }

    // MARK: plain values

    mutating func number(_ value: inout UInt64) {
        if let read = reader?.varint() { value = read } else { writer.varint(value) }
    }

    /// A negative number is encoded as 0.
    mutating func number(_ value: inout Int) {
        if let read = reader?.count(limit: 1 << 53) { value = read } else { writer.varint(value) }
    }

    mutating func flag(_ value: inout Bool) {
        if let read = reader?.flag() { value = read } else { writer.flag(value) }
    }

    mutating func text(_ value: inout String) {
        if let read = reader?.string(limit: .max) { value = read } else { writer.string(value) }
    }

    mutating func text(_ value: inout String?) { optional(&value, "") { $0.text(&$1) } }

    mutating func choice<Value: RawRepresentable<String>>(_ value: inout Value) {
        var name = value.rawValue
        text(&name)
        if let read = Value(rawValue: name) { value = read } else { reader?.fail() }
    }

    mutating func duration(_ value: inout Duration) {
        var nanoseconds = UInt64(clamping: value.nanoseconds)
        number(&nanoseconds)
        value = .nanoseconds(Int64(clamping: nanoseconds))
    }

    mutating func block(_ value: inout [UInt8]) {
        if let read = reader?.block(limit: .max) { value = read } else { writer.block(value) }
    }

    mutating func texts(_ values: inout [String]) { list(&values, "") { $0.text(&$1) } }

    mutating func port(_ value: inout UInt16?) {
        var port = value.map { Int(clamping: $0) }
        optional(&port, 0) { $0.number(&$1) }
        value = port.map { UInt16(clamping: $0) }
    }

    mutating func addresses(_ values: inout [SocketAddress]) { list(&values, .nowhere) { $0.address(&$1) } }

    mutating func address(_ value: inout SocketAddress) {
        var (high, low, port, isIPv6) = (value.high, value.low, UInt64(clamping: value.port), value.isIPv6)
        number(&high)
        number(&low)
        number(&port)
        flag(&isIPv6)
        value = SocketAddress(high: high, low: low, port: UInt16(clamping: port), isIPv6: isIPv6)
    }

    /// - Parameter first: a placeholder to decode into.
    mutating func optional<Value>(_ value: inout Value?, _ first: Value, _ code: (inout Self, inout Value) -> Void) {
        var isThere = value != nil
        flag(&isThere)
        guard isThere else { return value = nil }
        var present = value ?? first
        code(&self, &present)
        value = present
    }

    /// - Parameter first: a placeholder to decode into.
    mutating func list<Value>(_ values: inout [Value], _ first: Value, _ code: (inout Self, inout Value) -> Void) {
        // Every element takes at least one byte, which bounds the count.
        let rest = reader?.remaining ?? 0
        guard let count = reader?.count(limit: rest) else {
            writer.varint(values.count)
            for var value in values { code(&self, &value) }
            return
        }
        values = []
        for _ in 0..<count {
            var value = first
            code(&self, &value)
            values.append(value)
        }
    }

    // MARK: checks

    mutating func targets(_ targets: inout [ProbeTarget]) {
        // A backend's servers share their settings, so a repetition is encoded as a flag.
        var last = ProbeSettings()
        list(&targets, ProbeTarget(id: "", address: .nowhere, settings: last)) { coder, target in
            var (id, address, settings, names) = (target.id, target.address, target.settings, target.names)
            coder.text(&id)
            coder.address(&address)
            coder.text(&names.host)
            coder.text(&names.certificate)
            coder.optional(&names.relayKey, RelayKey(high: 0, low: 0)) {
                $0.number(&$1.high)
                $0.number(&$1.low)
            }
            var isSame = settings == last
            coder.flag(&isSame)
            if isSame { settings = last } else { coder.settings(&settings) }
            last = settings
            target = ProbeTarget(id: id, address: address, settings: settings, names: names)
        }
    }

    mutating func commands(_ commands: inout [CommandTarget]) {
        list(&commands, CommandTarget()) { coder, target in
            coder.text(&target.id)
            coder.texts(&target.command)
            coder.texts(&target.environment)
            coder.texts(&target.hiddenPaths)
            coder.settings(&target.settings)
        }
    }

    mutating func views(_ views: inout [ProbeView]) {
        list(&views, ProbeView(id: "", address: .nowhere)) { coder, view in
            coder.text(&view.id)
            coder.address(&view.address)
            coder.choice(&view.verdict)
            coder.text(&view.reason)
            coder.choice(&view.cause)
            coder.number(&view.latencyNs)
            coder.number(&view.checkedNs)
            coder.number(&view.reachedNs)
            coder.number(&view.passes)
            coder.number(&view.failures)
            coder.number(&view.failureBits)
            coder.number(&view.errorResponseBits)
            coder.number(&view.shortage)
        }
    }

    private mutating func settings(_ settings: inout ProbeSettings) {
        talk(&settings.kind)
        duration(&settings.interval)
        duration(&settings.timeout)
        number(&settings.rise)
        number(&settings.fall)
        optional(&settings.greeting, .v1) { $0.choice(&$1) }
        port(&settings.port)
        optional(&settings.address, .nowhere) { $0.address(&$1) }
        optional(&settings.tls, TLSClientSettings()) { $0.tls(&$1) }
    }

    private mutating func talk(_ kind: inout ProbeSettings.Kind) {
        var (http, service): (HTTPCheck?, ServiceCheck?) =
            switch kind {
            case .http(let check): (check, nil)
            case .service(let check): (nil, check)
            case .tcp, .icmp, .disabled: (nil, nil)
            }
        var (isEcho, isDisabled) = (kind == .icmp, kind == .disabled)
        optional(&http, HTTPCheck(path: "")) { $0.http(&$1) }
        optional(&service, ServiceCheck(.text)) { $0.service(&$1) }
        flag(&isEcho)
        flag(&isDisabled)
        let plain: ProbeSettings.Kind = isEcho ? .icmp : isDisabled ? .disabled : .tcp
        kind =
            http.map(ProbeSettings.Kind.http) ?? service.map(ProbeSettings.Kind.service) ?? plain
    }

    private mutating func http(_ check: inout HTTPCheck) {
        text(&check.method)
        text(&check.path)
        text(&check.host)
        var ranges = check.expect.ranges
        list(&ranges, 0...0) { coder, range in
            var (first, last) = (range.lowerBound, range.upperBound)
            coder.number(&first)
            coder.number(&last)
            range = first...max(first, last)
        }
        check.expect = StatusRanges(ranges)
        text(&check.expectBody)
        flag(&check.sameContent)
        list(&check.headers, CheckField(name: "", value: "")) { coder, field in
            var (name, value) = (field.name, field.value)
            coder.text(&name)
            coder.text(&value)
            field = CheckField(name: name, value: value)
        }
    }

    private mutating func service(_ check: inout ServiceCheck) {
        choice(&check.service)
        text(&check.user)
        text(&check.database)
        text(&check.password)
        choice(&check.role)
        text(&check.send)
        text(&check.receive)
        list(&check.steps, ServiceCheck.Step()) { coder, step in
            coder.block(&step.send)
            coder.block(&step.receive)
        }
        text(&check.query)
        flag(&check.usesTCP)
        text(&check.hello)
        text(&check.name)
        flag(&check.isBehindTLS)
    }

    // MARK: TLS

    private mutating func tls(_ settings: inout TLSClientSettings) {
        var trusted: CABundle? = if case .bundle(let known) = settings.trust { known } else { nil }
        var isAnyone = settings.trust == .anyone
        trust(&trusted)
        flag(&isAnyone)
        settings.trust = trusted.map(TLSClientSettings.Trust.bundle) ?? (isAnyone ? .anyone : .system)
        text(&settings.name)
        shared(&settings.certificate, \.certificates, pem: \.pem) { try? TLSCertificate("certificate", pem: $0) }
        var version = Int(clamping: settings.versionMin.rawValue)
        number(&version)
        if let read = TLSVersion(rawValue: Int32(clamping: version)) {
            settings.versionMin = read
        } else {
            reader?.fail()
        }
        texts(&settings.protocols)
    }

    mutating func trust(_ trusted: inout CABundle?) {
        shared(&trusted, \.caBundles, pem: \.pem) { try? CABundle("authorities", pem: $0) }
    }

    /// Codes a value as its index, from 1, among the values coded before; a new value's PEM follows. 0: nil.
    private mutating func shared<Value: Equatable>(
        _ value: inout Value?, _ known: WritableKeyPath<Self, [Value]>, pem: (Value) -> String,
        read: ([UInt8]) -> Value?
    ) {
        let before = self[keyPath: known]
        var index = value.map { (before.firstIndex(of: $0) ?? before.count) + 1 } ?? 0
        number(&index)
        if index <= before.count { return value = index == 0 ? nil : before[index - 1] }
        var text = value.map(pem) ?? ""
        self.text(&text)
        guard let new = value ?? read(Array(text.utf8)) else {
            reader?.fail()
            return
        }
        value = new
        self[keyPath: known].append(new)
    }
}
