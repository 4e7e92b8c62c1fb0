// Worker+Passwords: basic authentication. A request whose credentials are not cached waits, with its head unconsumed,
// until the `Passwords` thread has checked them. Then the request is processed again from the start.

/// The result of checking a request's credentials.
struct PasswordAnswer: Sendable {
    let key: CredentialsKey
    let outcome: PasswordOutcome
    /// The exchange that waits for the result.
    let slot: Int
    let generation: UInt32
}

extension Worker {
    enum Admission {
        case admitted, refused, awaited
        /// Too many password checks are already queued.
        case busy
        /// The request has more than one set of credentials, and a server might use one that was not checked.
        case unclear
    }

    /// Checks the request's credentials against a user list. `fields` must hold the request's header fields.
    mutating func admission(_ slot: ExchangeSlot, to list: Int, _ from: BufferRange) -> Admission {
        var credentials = 0..<0
        var count = 0
        buffers.bytes(from) { bytes in
            for index in 0..<fields.count where fields[index].name == .credentials {
                count += 1
                let value = fields[index].value
                let start = value.lowerBound + 6
                if value.count > 6, Bytes.equal(bytes, value.lowerBound..<start, "basic ") {
                    credentials = Bytes.trimmed(bytes, start..<value.upperBound)
                }
            }
        }
        if count > 1 { return .unclear }
        if credentials.isEmpty { return .refused }
        let key = credentialsKey(credentials, from, list: tables.rules.userLists[list].fingerprint)
        switch passwords.outcome(key, nowMs: nowMs) {
        case .right: return .admitted
        case .wrong:
            log.update(exchanges[slot].logEntry) { $0.isWrongPassword = true }
            return .refused
        case .late: return .busy
        case nil: break
        }
        let text = buffers.bytes(from) { bytes in credentials.map { bytes[$0] } }
        let (exchange, generation) = (slot.index, exchanges.generation(slot))
        // An IPv6 client has a whole /64 of addresses.
        let question = PasswordQuestion(
            users: tables.rules.userLists[list], credentials: text, source: exchanges[slot].client.high
        ) { [mailbox] outcome in
            let answer = PasswordAnswer(key: key, outcome: outcome, slot: exchange, generation: generation)
            mailbox.post { $0.passwords.append(answer) }
        }
        guard passwordThread.ask(question) else { return .busy }
        exchanges[slot].awaitsPassword = true
        exchanges[slot].rules.hasWaited = true
        return .awaited
    }

    private func credentialsKey(_ range: Range<Int>, _ from: BufferRange, list: UInt64) -> CredentialsKey {
        buffers.bytes(from) { bytes in
            var key = CredentialsKey(first: list, second: ~list)
            var word: UInt64 = 0
            for (offset, at) in range.enumerated() {
                word = word << 8 | UInt64(bytes[at])
                guard offset % 8 == 7 || at == range.upperBound - 1 else { continue }
                key.first = idHash.hash(key.first, word, UInt64(offset))
                key.second = idHash.hash(key.second, UInt64(offset), word)
                word = 0
            }
            return key
        }
    }

    mutating func applyPasswordResults(_ answers: [PasswordAnswer]) {
        for answer in answers {
            passwords.record(answer.key, answer.outcome, nowMs: nowMs)
            let slot = ExchangeSlot(answer.slot)
            guard exchanges.isCurrent(slot, answer.generation), exchanges[slot].awaitsPassword else { continue }
            exchanges[slot].awaitsPassword = false
            readRequest(exchanges[slot].connection)
        }
    }
}
