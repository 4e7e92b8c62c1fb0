// HAProxyCheckSteps: converts `tcp-check send` and `expect` lines to the steps of a `tcp` check.

import Proxy

enum HAProxyCheckSteps {
    /// nil if a line has no equivalent, or there are too many.
    static func steps(_ lines: [ImportLine]) -> [ServiceCheck.Step]? {
        var steps: [ServiceCheck.Step] = []
        for line in lines where line.words.dropFirst().first != "comment" {
            guard let step = step(withoutComment(Array(line.words.dropFirst()))),
                ServiceCheck.Step.sizes ~= max(step.send.count, step.receive.count)
            else { return nil }
            // An `expect` completes the step of the `send` before it.
            if step.send.isEmpty, let last = steps.indices.last, steps[last].receive.isEmpty {
                steps[last].receive = step.receive
            } else {
                steps.append(step)
            }
        }
        return 1...ServiceCheck.stepsMax ~= steps.count ? steps : nil
    }

    private static func withoutComment(_ words: [String]) -> [String] {
        var words = words
        if words.count > 3, let index = words.dropLast().lastIndex(of: "comment") {
            words.removeSubrange(index...index +| 1)
        }
        return words
    }

    private static func step(_ words: [String]) -> ServiceCheck.Step? {
        guard let value = words.last else { return nil }
        switch Array(words.dropLast()) {
        case ["send"]: return ServiceCheck.Step(send: Array(value.utf8))
        case ["send-binary"]: return [UInt8](hexadecimal: value).map { ServiceCheck.Step(send: $0) }
        case ["expect", "string"]: return ServiceCheck.Step(receive: Array(value.utf8))
        case ["expect", "rstring"] where HAProxyRegex.isLiteral(value):
            return ServiceCheck.Step(receive: Array(value.utf8))
        case ["expect", "binary"]: return [UInt8](hexadecimal: value).map { ServiceCheck.Step(receive: $0) }
        default: return nil
        }
    }
}
