// JoinFuzz: what machines that join say to a node, and what they are told. Part of the documents' target, behind its letter `i`.
//
// The next byte says what the rest is: `c` a code that somebody typed, `m` a message, `a` an answer, `l` the agreed list of admissions, `n` the
// text of a configuration whose nodes others join.

@testable import NodeRollout

enum JoinFuzz {
    static func run(_ input: [UInt8]) throws {
        let bytes = Array(input.dropFirst())
        switch input.first {
        case UInt8(ascii: "c"):
            guard let code = JoinCode(String(decoding: bytes, as: UTF8.self)) else { return }
            try require(JoinCode(code.text) == code, "written and read again it is another code")
        case UInt8(ascii: "m"):
            if let message = JoinMessage(bytes) {
                try require(JoinMessage(message.bytes) == message, "written and read again it is another message")
            }
            if let presence = Presence(bytes) {
                try require(Presence(presence.bytes) == presence, "written and read again it is another machine")
            }
            _ = JoinRequest(bytes)
        case UInt8(ascii: "a"):
            if let admission = Admission(bytes) {
                try require(Admission(admission.bytes) == admission, "written and read again it is another admission")
            }
            if let answer = PresenceResponse(bytes) {
                try require(PresenceResponse(answer.bytes) == answer, "written and read again it is another answer")
            }
        case UInt8(ascii: "l"):
            guard var admissions = Admissions(bytes) else { return }
            try require(Admissions(admissions.bytes) == admissions, "written and read again they are other admissions")
            let name = admissions.admit("10.0.0.9", by: 1, beside: [])
            try require(name == admissions.admit("10.0.0.9", by: 1, beside: []), "a machine that repeats it is another")
        case UInt8(ascii: "n"):
            let text = String(decoding: bytes, as: UTF8.self)
            let newcomer = Newcomer(id: "n9", address: "10.0.0.9")
            guard let fresh = NodeList.text(text, with: [newcomer]) else { return }
            let (before, after) = (NodeList.nodes(in: text), NodeList.nodes(in: fresh))
            try require(after.dropLast() == before[...] && after.last?.id == "n9", "the others aren't as they were")
        default: break
        }
    }
}
