// JoinFuzz: messages between a node and joining machines. DocumentFuzz calls this for inputs that start with `i`.
//
// The next byte selects the type: `c` join code, `m` message, `a` response, `l` replicated list of admissions, `n`
// configuration to which a node is added.

@testable import NodeRollout

enum JoinFuzz {
    static func run(_ input: [UInt8]) throws {
        let bytes = Array(input.dropFirst())
        switch input.first {
        case UInt8(ascii: "c"):
            guard let code = JoinCode(String(decoding: bytes, as: UTF8.self)) else { return }
            try require(JoinCode(code.text) == code, "a round trip changes the code")
        case UInt8(ascii: "m"):
            if let message = JoinMessage(bytes) {
                try require(JoinMessage(message.bytes) == message, "a round trip changes the message")
            }
            if let presence = Presence(bytes) {
                try require(Presence(presence.bytes) == presence, "a round trip changes the presence")
            }
            _ = JoinRequest(bytes)
        case UInt8(ascii: "a"):
            if let admission = Admission(bytes) {
                try require(Admission(admission.bytes) == admission, "a round trip changes the admission")
            }
            if let answer = PresenceResponse(bytes) {
                try require(PresenceResponse(answer.bytes) == answer, "a round trip changes the response")
            }
        case UInt8(ascii: "l"):
            guard var admissions = Admissions(bytes) else { return }
            try require(Admissions(admissions.bytes) == admissions, "a round trip changes the admissions")
            let name = admissions.admit("10.0.0.9", by: 1, beside: [])
            try require(name == admissions.admit("10.0.0.9", by: 1, beside: []), "a repeated join gets another name")
        case UInt8(ascii: "n"):
            let text = String(decoding: bytes, as: UTF8.self)
            let newcomer = Newcomer(id: "n9", address: "10.0.0.9")
            guard let fresh = NodeList.text(text, with: [newcomer]) else { return }
            let (before, after) = (NodeList.nodes(in: text), NodeList.nodes(in: fresh))
            try require(after.dropLast() == before[...] && after.last?.id == "n9", "the node isn't simply appended")
        default: break
        }
    }
}
