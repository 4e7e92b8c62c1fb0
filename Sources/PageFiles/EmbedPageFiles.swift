// EmbedPageFiles: turns the status page's script and style into Swift strings, so the binary needs no files at run time.
// SwiftPM's `.embedInCode` would generate an array literal with an element for each byte.

import Foundation
import PackagePlugin

@main
struct EmbedPageFiles: BuildToolPlugin {
    func createBuildCommands(context: PluginContext, target: any Target) throws -> [Command] {
        let script = context.package.directoryURL.appending(path: "Sources/PageFiles/embed")
        let inputs = [script] + ["page.js", "page.css"].map { target.directoryURL.appending(path: "Page/\($0)") }
        let output = context.pluginWorkDirectoryURL.appending(path: "PageFiles.swift")
        return [
            .buildCommand(
                displayName: "Embedding the page's files", executable: URL(filePath: "/bin/sh"),
                arguments: (inputs + [output]).map(\.path), inputFiles: inputs,
                outputFiles: [output])
        ]
    }
}
