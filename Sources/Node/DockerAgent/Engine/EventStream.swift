// EventStream: reads the engine's events without blocking. The engine may drop events, so they only say what to look at.

import NodeSupport
import Proxy

struct EngineEvent: Equatable {
    enum Kind: Equatable {
        case start, exit, disconnect, change
        case signal(Int)
    }

    let container: String
    let kind: Kind
}

struct EventStream: Sendable {
    let descriptor: Int32
    /// The stream ends at this size, and the agent subscribes again.
    private var response = ResponseReader(readsBodyOf: StatusRanges([200...200]), bodyBytesMax: 4 << 20)
    private var parsed = 0
    private(set) var hasEnded = false

    init(descriptor: Int32) { self.descriptor = descriptor }

    mutating func receive() -> [EngineEvent] {
        switch Subprocess.read(descriptor, max: 256 << 10) {
        case .bytes(let bytes): return read(bytes)
        case .nothing: break
        case .ended, .failed: hasEnded = true
        }
        return []
    }

    mutating func read(_ bytes: [UInt8]) -> [EngineEvent] {
        hasEnded = response.read(bytes) != .needMore
        let rest = response.body.dropFirst(parsed)
        guard let end = rest.lastIndex(of: 10) else { return [] }
        parsed = end
        return rest.prefix(upTo: end).split(separator: 10).compactMap {
            Self.event(JSONValue(JSON5.parse(Array($0)).value))
        }
    }

    private static func event(_ json: JSONValue) -> EngineEvent? {
        let (type, attributes) = (json["Type"].text ?? "", json["Actor"]["Attributes"])
        let kind: EngineEvent.Kind? =
            switch (type, json["Action"].text?.prefix { $0 != ":" } ?? "") {
            case ("container", "start"): .start
            case ("container", "die"): .exit
            case ("container", "kill"): attributes["signal"].text.flatMap(Inspection.signal).map { .signal($0) }
            case ("container", let action):
                ["health_status", "pause", "unpause", "rename", "destroy"].contains(action) ? .change : nil
            case ("network", "connect"): .change
            case ("network", "disconnect"): .disconnect
            default: nil
            }
        guard let kind, let id = (type == "network" ? attributes["container"] : json["Actor"]["ID"]).text else {
            return nil
        }
        return EngineEvent(container: id, kind: kind)
    }
}
