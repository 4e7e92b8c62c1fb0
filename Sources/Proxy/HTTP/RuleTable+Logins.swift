// RuleTable+Logins: the heads of forward authentication: the request to the login service, and the identity headers
// that pass from its response to the server. Pure except for buffers. Worker+Logins has the procedure.

extension RuleTable {
    struct Login {
        /// The backend's slot.
        let backend: Int32
        let path: BufferRange
        /// The identity headers, as a range in `identityNames`.
        let names: Range<Int>
    }

    // MARK: the request to the service

    /// Writes the request line and the client's headers, without the empty line. There is no body, and Triad alone
    /// writes the headers that describe the request.
    /// - Parameter uri: the path that the service is asked about.
    /// - Parameter renewed: the Set-Cookie lines of earlier questions. A service may accept an old cookie only once.
    func writeQuestion(
        _ login: Login, _ request: IncomingRequest, _ asked: RuleRequest, uri: BufferRange, renewed: BufferRange,
        _ fields: FieldTable, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        let (head, from) = (request.head, request.from)
        let authority = from.part(head.authority.isEmpty ? head.host : head.authority)
        // The response to a refused request goes to the client, so it must have no body for HEAD.
        writer.append(pool, head.method == .head ? "HEAD " : "GET ")
        writer.append(pool, login.path)
        writer.append(pool, " HTTP/1.1\r\nHost: ")
        writer.append(pool, authority)
        pool.bytes(from) { bytes in
            for index in 0..<fields.count where Self.isForService(bytes, fields[index]) {
                if fields[index].name == .cookie, !renewed.isEmpty { continue }
                if head.nominates, fields.isNominated(bytes, fields[index].nameRange) { continue }
                writer.append(pool, "\r\n")
                writer.append(pool, from, fields[index].nameRange.lowerBound..<fields[index].value.upperBound)
            }
        }
        writer.append(pool, "\r\nX-Forwarded-Method: ")
        writer.append(pool, from, asked.method)
        writer.append(pool, asked.isSecure ? "\r\nX-Forwarded-Proto: https" : "\r\nX-Forwarded-Proto: http")
        writer.append(pool, "\r\nX-Forwarded-Host: ")
        writer.append(pool, authority)
        writer.append(pool, "\r\nX-Forwarded-Uri: ")
        if uri.isEmpty { writer.append(pool, "/") } else { writer.append(pool, uri) }
        writer.append(pool, from, asked.target.upperBound..<head.path.upperBound)
        writer.append(pool, "\r\nX-Forwarded-For: ")
        writer.append(pool, asked.client)
        writer.append(pool, "\r\n")
        if !renewed.isEmpty { Rewrite.appendCookies(of: from, fields, renewed: renewed, pool, &writer) }
    }

    private static func isForService(_ bytes: Span<UInt8>, _ field: Field) -> Bool {
        switch field.name {
        case .accept, .cookie, .credentials, .date, .via, .trace: true
        case .other:
            // Services also read the URL from the headers that nginx set-ups use.
            !ClientFields.begins(bytes, field.nameRange, "x-original-")
                && !Bytes.equal(bytes, field.nameRange, "trailer")
        default: false
        }
    }

    /// The ambiguities of the path that a service is asked about; nil if the path has only one reading.
    static func ambiguities(forLogin request: RuleRequest, _ pool: borrowing BufferPool) -> Result<PathHabits?, Refusal>
    {
        guard !request.host.isEmpty else { return .failure(.hostCount) }
        return pool.bytes(request.head.part(request.target)) { path in
            guard RequestPath.isOdd(path) else { return .success(nil) }
            guard let found = RequestPath.ambiguities(path), found.rawValue.nonzeroBitCount <= PathHabits.countMax
            else {
                return .failure(.pathReadings)
            }
            return .success(found)
        }
    }

    /// Writes the path as some servers interpret it, encoded again. Returns false if there are fewer readings.
    /// - Parameter ambiguities: those of the request's path.
    static func writeReading(
        _ number: Int, of ambiguities: PathHabits, _ request: RuleRequest, scratch: Int32, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) -> Bool {
        guard let habits = ambiguities.reading(number) else { return false }
        var request = request
        read(&request, habits, scratch, pool)
        pool.bytes(request.path) {
            URLPart.path.write($0, hasNameSlashes: !habits.contains(.slashes), pool, into: &writer)
        }
        return true
    }

    // MARK: identity headers

    /// Removes the client's own identity headers, in any spelling, so that neither rules nor servers see them.
    /// Authorization and Cookie stay, because a login service needs them.
    /// - Parameter names: a range in `identityNames`.
    func dropIdentity(
        _ names: Range<Int>, _ request: IncomingRequest, _ fields: inout FieldTable, _ pool: borrowing BufferPool
    ) {
        let believesProxy = request.policy.believed.contains(.others)
        pool.bytes(request.from) { bytes in
            for index in 0..<fields.count {
                let field = fields[index]
                if field.name == .credentials || field.name == .cookie { continue }
                let isForgedCertificate =
                    (field.name == .hop || field.name == .clientOther && !believesProxy)
                    && ClientFields.begins(bytes, field.nameRange, ClientFields.certificate)
                if isForgedCertificate || identityName(bytes, field.nameRange, in: names, pool) != nil {
                    fields.drop(index)
                }
            }
        }
    }

    /// Appends the identity headers of a service's response to a list of `HeaderEdits`. They replace all earlier values,
    /// even where the service sends none. Returns false if a value can't stand in a request.
    func writeIdentity(
        _ login: Login, _ response: BufferRange, _ fields: FieldTable, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) -> Bool {
        for index in login.names { HeaderEdits.append(.remove, identityNames[index], pool, to: &writer) }
        return pool.bytes(response) { bytes in
            for index in 0..<fields.count {
                let value = fields[index].value
                guard let name = identityName(bytes, fields[index].nameRange, in: login.names, pool) else { continue }
                guard Bytes.skipValue(bytes, value) == value.upperBound else { return false }
                HeaderEdits.append(.add, name, pool, to: &writer) { $0.append(pool, response, value) }
            }
            return true
        }
    }

    /// Writes the Set-Cookie lines of a service's response. Returns false if a value can't stand in a request.
    static func writeCookies(
        _ response: BufferRange, _ fields: FieldTable, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) -> Bool {
        pool.bytes(response) { bytes in
            for index in 0..<fields.count where Bytes.equal(bytes, fields[index].nameRange, "set-cookie") {
                guard Bytes.skipValue(bytes, fields[index].value) == fields[index].value.upperBound else {
                    return false
                }
                writer.append(pool, "Set-Cookie: ")
                writer.append(pool, response, fields[index].value)
                writer.append(pool, "\r\n")
            }
            return true
        }
    }

    private func identityName(
        _ bytes: Span<UInt8>, _ name: Range<Int>, in names: Range<Int>, _ pool: borrowing BufferPool
    ) -> BufferRange? {
        for index in names where Self.isName(bytes, name, identityNames[index], pool) { return identityNames[index] }
        return nil
    }
}
