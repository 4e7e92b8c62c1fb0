// RouteTable+Readings: finds a path that takes one route as it is written, and another as a server reads it. Pure except for
// buffers.
//
// Backends often share servers. Then `/static/../admin` would take an open route to what another backend's rules guard.

extension RouteTable {
    /// Whether a reading of the request's path belongs to a backend whose rules the request would miss.
    /// - Parameter isMissed: gets the backend of that reading's route; nil if it has no route.
    func evades(
        _ request: RuleRequest, of rules: Range<Int>, _ pool: borrowing BufferPool, isMissed: (Int32?) -> Bool
    ) -> Bool {
        let target = request.head.part(request.target)
        guard pool.bytes(target, { RequestPath.isOdd($0, 0..<$0.count) }) else { return false }
        guard let ambiguities = pool.bytes(target, RequestPath.ambiguities)?.subtracting(.parameters),
            ambiguities.rawValue.nonzeroBitCount <= PathHabits.countMax
        else { return pool.bytes(request.head) { hasPaths(for: $0, host: request.host, of: rules) } }
        let buffer = pool.acquire()
        defer { pool.release(buffer) }
        var (reading, number) = (request, 0)
        while let habits = ambiguities.reading(number) {
            RuleTable.read(&reading, habits, buffer, pool)
            let path = reading.path
            let backend = pool.bytes(request.head) { head in
                pool.bytes(path) { self.backend(head, host: request.host, normalPath: $0, of: rules) }
            }
            if isMissed(backend) { return true }
            number += 1
        }
        return false
    }
}
