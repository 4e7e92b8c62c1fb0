// VanishedServerTests: a server's machine loses its cable in the middle of streams: nobody hears an end, and nobody waits for ever.

import Glibc
import Proxy
import Testing

@testable import NodeLab

extension OperationTests {
    /// Neither side resets anything: the one stream is silent, the other has something on its way to the server.
    @Test func streamsToAMachineThatVanishedEnd() throws {
        let lab = try Lab(inMemory: true)
        defer { lab.tearDown() }
        let (server, node) = (lab.network.api(1), try lab.network.host("n1").addresses[0])
        let api = [LabSystem.triad, "api", "--id", "1", "--address", server, "--port", "8080"]
        _ = try lab.start("API #1", api, on: LabNetwork.apisName, log: "\(lab.directory)/api")
        let file = "\(lab.directory)/streams.json5"
        let text = """
            { cluster: "streams", data: "data", nodes: [ { id: "n1", address: "\(node)" } ],
              frontends: [ { name: "tcp", port: 9000, mode: "tcp", backend: "api" } ],
              backends: [ { name: "api", servers: [ { id: "api_1", address: "\(server):8080" } ] } ] }
            """
        try LabSystem.write(file, text)
        _ = try lab.start(
            "n1", [LabSystem.triad, "run", "--config", file, "--node", "n1"], on: "n1", log: "\(lab.directory)/n1")
        func holds(_ file: String, _ word: String) -> Bool {
            LabSystem.readText("\(lab.directory)/\(file)")?.contains(word) == true
        }
        try lab.wait("the server is up") { holds("n1.log", "server-up") }

        // The shell's own connection: it says when it is open, and when it has ended.
        let silent = "exec 3<>/dev/tcp/\(node)/9000 && echo open && cat <&3; echo ended"
        _ = try lab.start(
            "silent", ["/bin/bash", "-c", silent], on: LabNetwork.clientName, log: "\(lab.directory)/silent")
        let log = "\(lab.directory)/streams.requests"
        let command = [LabSystem.triad, "streams", "http://\(node):9000/", "--log", log, "--downloads", "0"]
        let client = try lab.start("streams", command, on: LabNetwork.clientName, log: "\(lab.directory)/streams")
        let load = LabLoad(process: client, log: log)
        try lab.wait("both streams are open") {
            holds("silent.out", "open") && load.results().contains { $0.outcome.isSuccess }
        }
        try lab.network.setLink(LabNetwork.apisName, up: false)
        try lab.wait("both have ended", seconds: 90) {
            holds("silent.out", "ended") && load.results().contains { !$0.outcome.isSuccess }
        }
    }
}
