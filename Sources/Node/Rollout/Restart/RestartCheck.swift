// RestartCheck: whether a running node would start again with the files that are on its disk now.

package import NodeConfiguration

package struct RestartCheck: Sendable {
    var node: String
    package var file: NodeFile
    package var source: ConfigurationSource

    package init(_ configuration: Configuration, node: String) {
        (self.node, file, source) = (node, NodeFile(configuration), configuration.source)
    }

    /// Follows `NodeFile.start`, but writes nothing. It reads files, so the control thread must not call it.
    package func run() -> (obstacle: String?, fileError: String?) {
        var found: (obstacle: String?, fileError: String?) = (nil, nil)
        var loaded = file.load(isStarting: true)
        if case .failure(let problems) = loaded {
            let error = problems.all.first?.description
            loaded = Configuration.read(source.text, of: file.usual)
            if case .success = loaded { found.fileError = error } else { found.obstacle = error }
        }
        if case .success(let configuration) = loaded {
            found.obstacle = StartupCheck(node: node).obstacle(to: configuration)
        }
        return found
    }
}
