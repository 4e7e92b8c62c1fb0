// DeploymentTests: the configuration that compose.yaml gives its nodes names the services and addresses of compose.yaml.

import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeSupport

@Suite("Deployment")
struct DeploymentTests {
    @Test("the configuration of the compose deployment fits compose.yaml") func compose() throws {
        let file = "cluster/triad.json5"
        let configuration = try Example(text: Project.text(file), file: file, environment: Examples.secrets).load()
        let lines = try Project.text("compose.yaml").split(separator: "\n")
        var addresses: [String: String] = [:]
        var services: Set<String> = []
        var service = ""
        for line in lines {
            if line.hasPrefix("  "), !line.hasPrefix("   "), let colon = line.firstIndex(of: ":") {
                service = String(line[..<colon].dropFirst(2))
                services.insert(service)
            }
            guard let label = line.firstRange(of: "ipv4_address: ") else { continue }
            addresses[service] = String(line[label.upperBound...].prefix { $0.isNumber || $0 == "." })
        }
        for node in configuration.nodes { #expect(addresses[node.id] == "\(node.address)", "node \(node.id)") }
        for server in configuration.backends.flatMap(\.servers) {
            if let name = server.hostName {
                #expect(name.description == "\(server.id):8080" && services.contains(name.name), "server \(server.id)")
            } else {
                #expect(addresses[server.id].map { "\($0):8080" } == server.address.description, "server \(server.id)")
            }
        }
        #expect(configuration.backends.flatMap(\.servers).count == 9)
        let site = try #require(configuration.backends.first { $0.servers.isEmpty })
        #expect(lines.contains { $0.contains("command: [publish, \(site.name), /site,") }, "the page is published")
        let nodes = configuration.nodes.map { "\($0.address)" }.joined(separator: ",")
        #expect(lines.contains { $0.contains("TRIAD_URL: \"\(nodes)\"") }, "through any node")
        let vip = try #require(configuration.vips.first?.address.split(separator: "/").first)
        #expect(lines.contains { $0.contains("command: [load, \"http://\(vip)/\"") }, "the client asks the VIP")
        #expect(!addresses.values.contains(String(vip)), "no container has the VIP as its own address")
    }
}
