// HAProxyStatusPattern: expands the regular expression of `http-check expect rstatus` to the statuses that it matches.

import Glibc

enum HAProxyStatusPattern {
    /// Returns nil if `pattern` isn't a valid POSIX extended regular expression.
    static func statuses(_ pattern: String) -> Set<Int>? {
        var expression = regex_t()
        guard regcomp(&expression, pattern, REG_EXTENDED | REG_NOSUB) == 0 else { return nil }
        defer { regfree(&expression) }
        return Set((200...599).filter { regexec(&expression, String($0), 0, nil, 0) == 0 })
    }

    /// Merges sorted `statuses` into ranges.
    static func ranges(_ statuses: [Int]) -> [ClosedRange<Int>] {
        var ranges: [ClosedRange<Int>] = []
        for status in statuses {
            if let last = ranges.last, last.upperBound + 1 == status {
                ranges[ranges.count - 1] = last.lowerBound...status
            } else {
                ranges.append(status...status)
            }
        }
        return ranges
    }
}
