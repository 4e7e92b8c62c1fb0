// FirstFile: the initial configuration of a cluster: short, commented, and meant to be edited.

import Glibc
import NodeConfiguration
import NodeSupport
import Proxy

package struct FirstFile {
    package var nodes: [Newcomer]
    /// The address with its prefix length; nil for a single machine.
    var vip: String?
    package var interface: String
    /// `ADDRESS:PORT`; nil for a cluster without frontends.
    var servers: [String]?
    /// The names that labels may claim, and the contact address for the CA.
    package var docker: (names: [String], email: String?)?
    /// In place of `docker`: the sections that were converted from Traefik's configuration.
    package var converted: String?
    /// nil for the default.
    package var statusPort: UInt16?
    /// The path of the JSON Schema for editors; nil: the file names none.
    package var schema: String?

    /// Let's Encrypt issues this many certificates for one domain at once.
    package static let ordersPerHour = 50
    /// The first is the default.
    private static let statusPorts: ClosedRange<UInt16> = 8_084...8_183

    package static let containerLimits = """
          // Like Traefik, wait for long polls, quiet streams and paused downloads.
          // `queue` is how long requests wait for a container that is being recreated.
          timeouts: { queue: "15s", request: "60s", client: "24h", server: "24h", keepAlive: "3m", tunnel: "24h" },
          // Single sign-on makes large headers.
          limits: { requestHead: "128KiB", buffer: "128KiB", headers: 1000, minimumRate: "0B" },
        """

    package init(nodes: [Newcomer], vip: String?, interface: String, servers: [String]? = nil) {
        (self.nodes, self.vip, self.interface) = (nodes, vip, interface)
        self.servers = servers
    }

    /// The placeholder that the package installs. No machine has these addresses (RFC 5737), so it can't start by
    /// accident.
    /// WHY it never changes: dpkg would prompt everyone who has edited the file, and fail without a terminal.
    package static let packaged = """
        // The cluster's configuration: the same on every node. \
        /usr/share/doc/triad/cluster/CONFIGURATION.md explains every key.
        //   triad keygen > /etc/triad/gossip.key      once, then the same file on every node; likewise admin.token
        //   triad check /etc/triad/triad.json5
        //   systemctl enable --now triad              after TRIAD_NODE is set in /etc/default/triad
        {
          cluster: "web",
          nodes: [
            { id: "n1", address: "192.0.2.11" },
            { id: "n2", address: "192.0.2.12" },
            { id: "n3", address: "192.0.2.13" },
          ],
          vip: { address: "192.0.2.100/32", interface: "eth0" },
          gossip: { keyFile: "gossip.key" },
          status: { port: 8084, tokenFile: "admin.token" },
          frontends: [{ name: "http", port: 80, backend: "api" }],
          backends: [
            {
              name: "api",
              check: { type: "http", path: "/health", expect: 200 },
              servers: [
                { id: "api_1", address: "192.0.2.21:8080" },
                { id: "api_2", address: "192.0.2.22:8080" },
              ],
            },
          ],
        }

        """

    /// The placeholder that some earlier packages installed. It must never change: `NodeFolder` recognizes it by its
    /// bytes.
    static let example = FirstFile(
        nodes: (1...3).map { Newcomer(id: "n\($0)", address: "192.0.2.1\($0)") }, vip: "192.0.2.100/32",
        interface: "eth0", servers: ["192.0.2.21:8080", "192.0.2.22:8080"]
    ).text(adding: "")

    package var text: String {
        let schema =
            schema.map { "  // Lets your editor complete and check the keys.\n  \"$schema\": \"\($0)\",\n" } ?? ""
        return text(adding: schema + (servers == nil && containers == nil ? "" : Self.balancerKeys))
    }

    /// A free port for a single machine on which an application has the default one; otherwise nil.
    package static func spareStatusPort() -> UInt16? {
        let free = statusPorts.first { port in
            SocketAddress(address: "127.0.0.1", port: port).flatMap { OwnPorts.refusal(SOCK_STREAM, at: $0) } == nil
        }
        return free == statusPorts.lowerBound ? nil : free
    }

    private var containers: String? {
        (converted ?? docker.map(Self.containers)).map { "\($0)\n\(Self.containerLimits)" }
    }

    private static let balancerKeys = """
          // Failed requests stay on disk for this long, for `triad requests`. They include clients' addresses.
          log: { keep: "7d" },
          // With a VIP: the last node keeps serving when the majority is gone. See `triad manual failover`.
          // leadership: { withoutQuorum: "serve" },

        """

    private func text(adding keys: String) -> String {
        let nodes = nodes.map { "    \($0.entry),\n" }.joined()
        let vip = vip.map { "  vip: { address: \"\($0)\", interface: \"\(interface)\" },\n" } ?? ""
        return """
            // The configuration of all nodes of this cluster. `man triad.json5` explains every key.
            //   triad edit            changes it on all nodes
            //   triad status          says what is wrong, and what helps
            {
              cluster: "web",
              nodes: [
            \(nodes)  ],
            \(vip)  gossip: { keyFile: "gossip.key" },
              status: { \(statusPort.map { "port: \($0), " } ?? "")tokenFile: "admin.token" },
              // Tells you by mail or chat when a problem begins or ends: see `triad manual alerts`.
              // \(Configuration.AlertsSection.example),
            \(keys)\(containers ?? servers.map(Self.balancing) ?? Self.checks)
            }

            """
    }

    private static let checks = """
          leadership: {
            // The last node keeps the VIP when the majority is gone. Not for a database: see `triad manual failover`.
            // withoutQuorum: "serve",
            // A node that fails a check doesn't own the VIP while another node passes.
            checks: [
              // { name: "nginx", type: "http", address: "127.0.0.1:80", path: "/" },
              // { name: "dns", command: ["/usr/local/bin/check-dns"] },
            ],
          },
        """

    private static func containers(names: [String], email: String?) -> String {
        """
          frontends: [
            // To send all clients to HTTPS, add redirect: "https" here.
            { name: "http", port: 80 },
            { name: "https", port: 443, tls: true },
          ],
          docker: {
            // The host names that labels may claim.
            names: \(names),
            // Certificates come from Let's Encrypt.
            acme: \(email.map { "{ email: \($0.debugDescription) }" } ?? "true"),
            ordersPerHour: \(ordersPerHour),
            // For middlewares=lan-only@file: policies: { "lan-only": [{ notFrom: ["10.0.0.0/8"], answer: 403 }] },
          },
        """
    }

    private static func balancing(_ servers: [String]) -> String {
        let servers = servers.enumerated().map { "        { id: \"web_\($0 + 1)\", address: \"\($1)\" },\n" }.joined()
        let missing = "        // The servers go here: { id: \"web_1\", address: \"10.0.0.21:8080\" },\n"
        return """
              frontends: [{ name: "http", port: 80, backend: "web" }],
              backends: [
                {
                  name: "web",
                  // A server is up while it accepts connections. To ask it for a page: check: { type: "http", path: "/health" },
                  servers: [
            \(servers.isEmpty ? missing : servers)      ],
                },
              ],
            """
    }
}
