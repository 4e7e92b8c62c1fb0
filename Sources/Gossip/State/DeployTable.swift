// DeployTable: the latest deploy of each backend, the log entries that change it, and their bytes.

/// A compare-and-swap on one backend's deploy, so that a deposed leader or a second operator can't undo a newer step.
public struct DeployChange: Equatable, Sendable {
    public enum Action: Equatable, Sendable {
        /// A plan can exceed a log entry, so it is staged as a document first.
        case begin(document: String, digest: UInt64, atMs: Int64)
        case advance(Deploy.Progress)
        case forget
    }

    /// The refusal of a change that may succeed if it is prepared again.
    public static let conflict = "the backend or the leader changed at the same time; try again"

    public let backend: String
    /// The revision that the proposer saw; 0 if the backend had no deploy.
    let revision: UInt64
    let action: Action

    /// The entries that start a deploy, in order; nil if the plan is too large.
    public static func begin(_ plan: Deploy.Plan, after last: Deploy?, by node: MemberID, atMs: Int64) -> [Command]? {
        let (bytes, document) = (plan.bytes, "deploy-\(node.index)")
        guard bytes.count <= Limits.documentBytesMax else { return nil }
        let action = Action.begin(document: document, digest: bytes.fnv, atMs: atMs)
        return DocumentPiece.pieces(of: bytes, name: document, upload: bytes.fnv).map(Command.stage) + [
            .deploy(Self(backend: plan.backend, revision: last?.revision ?? 0, action: action))
        ]
    }
}

extension Deploy {
    public func command(_ action: DeployChange.Action) -> Command {
        .deploy(DeployChange(backend: plan.backend, revision: revision, action: action))
    }
}

public struct DeployTable: Equatable, Sendable {
    /// Sorted by backend.
    public private(set) var all: [Deploy] = []
    public private(set) var digest: UInt64 = 0
    /// An upper bound of the table's size in a snapshot, whatever the deploys' progress.
    private var size = 0

    public internal(set) subscript(backend: String) -> Deploy? {
        get {
            let position = all.partitioningIndex { $0.plan.backend < backend }
            return position < all.count && all[position].plan.backend == backend ? all[position] : nil
        }
        set {
            let position = all.partitioningIndex { $0.plan.backend < backend }
            if self[backend] != nil {
                let former = all.remove(at: position)
                (digest, size) = (digest &- former.bytes.fnv, size &- former.plan.size)
            }
            guard let newValue else { return }
            all.insert(newValue, at: position)
            (digest, size) = (digest &+ newValue.bytes.fnv, size &+ newValue.plan.size)
        }
    }

    func hasRoom(for plan: Deploy.Plan) -> Bool {
        size &- (self[plan.backend]?.plan.size ?? 0) &+ plan.size <= Limits.deploysBytesMax
    }
}

// MARK: - Bytes

extension DeployTable {
    func write(to writer: inout ByteWriter) { writer.list(all) { $0.raw($1.bytes) } }

    init(from reader: inout ByteReader) {
        for deploy in reader.list({
            Deploy(plan: .init(from: &$0), progress: .init(from: &$0), id: $0.ordinal(), revision: $0.ordinal())
        }) {
            if all.last?.plan.backend ?? "" < deploy.plan.backend {
                self[deploy.plan.backend] = deploy
            } else {
                reader.fail()
            }
        }
    }
}

extension Deploy {
    fileprivate var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.raw(plan.bytes)
        progress.write(to: &writer)
        writer.varint(id)
        writer.varint(revision)
        return writer.bytes
    }
}

extension DeployChange {
    func write(to writer: inout ByteWriter) {
        writer.string(backend)
        writer.varint(revision)
        switch action {
        case .forget: writer.byte(0)
        case .begin(let document, let digest, let atMs):
            writer.byte(1)
            writer.string(document)
            writer.fixed64(digest)
            writer.varint(UInt64(clamping: atMs))
        case .advance(let progress):
            writer.byte(2)
            progress.write(to: &writer)
        }
    }

    init(from reader: inout ByteReader) {
        (backend, revision) = (reader.name(), reader.ordinal())
        switch reader.count(limit: 2) {
        case 0: action = .forget
        case 1:
            action = .begin(document: reader.name(), digest: reader.fixed64(), atMs: Int64(clamping: reader.ordinal()))
        default: action = .advance(Deploy.Progress(from: &reader))
        }
    }
}

extension Deploy.Plan {
    fileprivate var size: Int { bytes.count &+ Limits.pieceBytesMax }

    fileprivate var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.string(backend)
        writer.position(of: origin)
        for text in [key, token, options.note] { writer.string(text) }
        writer.list(options.steps) { $0.varint($1) }
        for span in [options.stepTime, options.watch, options.startTimeout, options.drainTimeout] { writer.span(span) }
        writer.list(servers) { writer, server in
            writer.string(server.name)
            writer.string(server.address)
            writer.position(of: server.role)
            writer.flag(server.isConfigured)
        }
        writer.list(previous) { $0.string($1) }
        writer.fixed64(fileDigest)
        for flag in [options.haltsOnFailure, overridesBefore, overridesAfter] { writer.flag(flag) }
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        self.init(from: &reader)
        guard reader.finished else { return nil }
    }

    fileprivate init(from reader: inout ByteReader) {
        self.init(backend: reader.name(), origin: reader.element(of: Origin.allCases))
        (key, token) = (reader.string(limit: Limits.nameBytesMax), reader.string(limit: Limits.nameBytesMax))
        options.note = reader.string(limit: Limits.reasonBytesMax)
        options.steps = reader.list { $0.count(limit: 99) }
        (options.stepTime, options.watch) = (reader.span(), reader.span())
        (options.startTimeout, options.drainTimeout) = (reader.span(), reader.span())
        servers = reader.list {
            Deploy.Server(
                $0.name(), at: $0.string(limit: Limits.addressBytesMax), $0.element(of: Deploy.Server.Role.allCases),
                isConfigured: $0.flag())
        }
        previous = reader.list { $0.string(limit: Limits.addressBytesMax) }
        fileDigest = reader.fixed64()
        (options.haltsOnFailure, overridesBefore, overridesAfter) = (reader.flag(), reader.flag(), reader.flag())
    }
}

extension Deploy.Progress {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.position(of: phase)
        writer.flag(isJudged)
        for number in [percent, closed, baseline.requests, baseline.failures, baseline.waiting, baseline.meanLatencyUs]
        { writer.varint(number) }
        for text in [failure, verdict, ignored] { writer.string(text) }
        writer.varint(UInt64(clamping: atMs))
    }

    fileprivate init(from reader: inout ByteReader) {
        (phase, isJudged) = (reader.element(of: Deploy.Phase.allCases), reader.flag())
        (percent, closed) = (reader.count(limit: 100), reader.count(limit: .max))
        (baseline.requests, baseline.failures) = (reader.count(limit: .max), reader.count(limit: .max))
        (baseline.waiting, baseline.meanLatencyUs) = (reader.count(limit: .max), reader.count(limit: .max))
        (failure, verdict) = (reader.string(limit: Self.textBytesMax), reader.string(limit: Self.textBytesMax))
        (ignored, atMs) = (reader.string(limit: Limits.reasonBytesMax), Int64(clamping: reader.ordinal()))
    }
}

// The order of each enum's cases is the wire format.
extension ByteWriter {
    fileprivate mutating func position<Value: CaseIterable & Equatable>(of value: Value) {
        varint(Value.allCases.prefix { $0 != value }.count)
    }
}

extension ByteReader {
    fileprivate mutating func element<Value>(of all: [Value]) -> Value { all[count(limit: all.count - 1)] }
}
