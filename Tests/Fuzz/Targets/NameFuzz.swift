// NameFuzz: DNS responses, mainly SRV records. Parsed records must describe valid servers, be unaffected by trailing
// bytes, and survive a round trip.

@testable import NodeSupport

enum NameFuzz {
    static func run(_ input: [UInt8]) throws {
        let turn = Turn()
        let answer = DNSAnswer(input)
        let response = DNSResponse(input)
        _ = HostsFile(input).addresses(of: "web")
        try turn.end()
        for record in response?.records ?? [] where record.kind != .text {
            try require(record.value.printable == record.value, "\(record) isn't printable")
        }
        guard let answer else { return }
        for record in answer.services {
            let labels = record.target.split(separator: ".", omittingEmptySubsequences: false)
            try require(
                record.port > 0 && labels.allSatisfy { 1...63 ~= $0.utf8.count }, "\(record) can't be a server")
        }
        try require(DNSAnswer(input + [0, 1, 0xc0, 0x0c]) == answer, "trailing bytes change the result")
        let records = answer.services
        try require(DNSAnswer(written(records))?.services == records, "a round trip changes the records")
        let shares = ServerShare.all(records.map { (record: $0, addresses: answer.addresses) })
        try require(shares.values.allSatisfy { 1...256 ~= $0.weight }, "a weight is out of range")
    }

    /// Encodes a response with no questions and the root as owner name.
    private static func written(_ records: [ServiceRecord]) -> [UInt8] {
        func number(_ value: Int) -> [UInt8] { [UInt8(value >> 8), UInt8(value & 0xff)] }
        var bytes: [UInt8] = [0, 1, 0x81, 0x80, 0, 0] + number(records.count) + [0, 0, 0, 0]
        for record in records {
            var target: [UInt8] = []
            for label in record.target.split(separator: ".") { target += [UInt8(label.utf8.count)] + Array(label.utf8) }
            target.append(0)
            let data: [UInt8] = number(record.priority) + number(record.weight) + number(Int(record.port)) + target
            bytes += [0, 0, 33, 0, 1, 0, 0, 0, 60] + number(data.count) + data
        }
        return bytes
    }
}
