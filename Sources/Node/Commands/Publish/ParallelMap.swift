// ParallelMap: spreads the hashing and compressing of `triad publish` over a few threads.

import Glibc
import Proxy
import Synchronization

final class ParallelMap<Input: Sendable, Output: Sendable>: Sendable {
    typealias Transform = @Sendable (Input) throws(PublishFailure) -> Output

    private struct State {
        var pending: Range<Int>
        var results: [Result<Output, PublishFailure>?]
    }

    /// Each thread holds an encoder and a few pieces in memory.
    private static var threadsMax: Int { 4 }

    private let inputs: [Input]
    private let transform: Transform
    private let state: Mutex<State>

    private init(_ inputs: [Input], _ transform: @escaping Transform) {
        self.inputs = inputs
        self.transform = transform
        state = Mutex(State(pending: inputs.indices, results: Array(repeating: nil, count: inputs.count)))
    }

    /// The outputs in the order of the inputs.
    /// - Throws: the error of the first input that fails.
    static func run(_ inputs: [Input], _ transform: @escaping Transform) throws(PublishFailure) -> [Output] {
        let map = ParallelMap(inputs, transform)
        let count = min(sysconf(Int32(_SC_NPROCESSORS_ONLN)), threadsMax, inputs.count)
        // The caller's thread works too, so it does no harm if no other can be started.
        let threads = stride(from: 1, to: count, by: 1).compactMap { _ in
            try? BackgroundThread(name: "publish") { map.work() }
        }
        map.work()
        for thread in threads { thread.join() }
        var outputs: [Output] = []
        for case let result? in map.state.withLock({ $0.results }) { outputs.append(try result.get()) }
        return outputs
    }

    private func work() {
        while let index = state.withLock({ $0.pending.popFirst() }) {
            let result = Result { () throws(PublishFailure) in try transform(inputs[index]) }
            state.withLock { state in
                state.results[index] = result
                if case .failure = result { state.pending = 0..<0 }
            }
        }
    }
}
