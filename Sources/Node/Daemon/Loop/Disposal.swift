// Disposal: frees large values, such as a replaced configuration, off the control thread.

import NodeSupport
import Synchronization

final class Disposal: Component {
    private final class Batch: Sendable {
        let values = Mutex<[any Sendable]>([])
    }

    /// The last owner pays for freeing, so a value waits here for a second, until the workers have released it.
    private var young: Batch?
    private var old: Batch?
    private let task: BackgroundTask<Void>

    init(_ tasks: any WorkRunner) { task = BackgroundTask("disposal", limit: 8, on: tasks) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .discard(let value):
            young = young ?? Batch()
            young?.values.withLock { $0.append(value) }
        case .secondElapsed:
            while task.take() != nil {}
            if let batch = exchange(&old, with: young.take()) { task.start { batch.values.withLock { $0 = [] } } }
        default: break
        }
    }
}
