// ServiceLabels: translates the labels of a Traefik service into the settings of a backend. Pure.

import NodeConfiguration
import NodeSupport

struct ServiceLabels {
    let port: UInt16
    private var options: LabelOptions

    /// The service to which a router of this container sends its requests.
    init(of router: Labels.Router, in container: Container) throws(LabelError) {
        if router.hasNoService, let any = container.labels.ports(exposed: container.exposedPort).first {
            port = any
            options = LabelOptions(prefix: "traefik.http.services")
            return
        }
        let services = container.labels.services
        let name = router.service?.replacing("@docker", with: "")
        // Traefik creates a service if the labels define none, and names it after the container.
        var implicit: [String] {
            [container.name, "\(container.service)-\(container.project)"].map(LabelDefaults.normalized)
        }
        if let name, services.isEmpty ? !implicit.contains(name) : services[name] == nil {
            throw router.error(
                "service",
                name.hasSuffix("@internal")
                    ? "\(name) is a part of Traefik itself; remove this router"
                    : "this container defines no service \(name); add traefik.http.services.\(name).\(Labels.portKey)")
        }
        if name == nil, services.count > 1 {
            throw router.error("service", "is missing; name one of \(services.keys.sorted().listed)")
        }
        var options =
            name.flatMap { services[$0] } ?? services.values.first
            ?? LabelOptions(prefix: "traefik.http.services.\(router.name)")
        port = try options.number(Labels.portKey, in: 1...65_535).map { UInt16(clamping: $0) } ?? container.exposedPort
        self.options = options
        if port == 0 { throw options.error(Labels.portKey, "is missing, and the container exposes no TCP port") }
    }

    /// A port without labels, for a login service.
    init(port: UInt16) { (self.port, options) = (port, LabelOptions(prefix: "traefik.http.services")) }

    /// - Parameters:
    ///   - cookie: the name of a sticky cookie for which the labels give none.
    ///   - more: writes further keys of the backend.
    mutating func backend(_ reader: FragmentReader, cookie: @autoclosure () -> String, _ more: FragmentReader.Fragment)
        throws(LabelError)
        -> Configuration.Backend
    {
        let scheme = options.text("loadbalancer.server.scheme")?.lowercased() ?? "http"
        guard ["http", "https", "h2c"].contains(scheme) else {
            throw options.error("loadbalancer.server.scheme", "must be http, https or h2c")
        }
        if try options.flag("loadbalancer.passhostheader") == false {
            throw options.error("loadbalancer.passhostheader", "must be true; set Host with a headers middleware")
        }
        // Triad never holds a response back, and a transport only says how Traefik connects to the container.
        options.ignore(["loadbalancer.responseforwarding.flushinterval", "loadbalancer.serverstransport"])
        let (check, sticky) = (try check(scheme: scheme), try sticky(cookie))
        try options.finish()
        return try options.checked("loadbalancer") {
            try reader.backend { writer in
                // No certificate is valid for a container's address.
                if scheme == "https" { writer.object("tls") { $0.field("verify", false) } }
                writer.field("http2", scheme == "h2c")
                writer.object("check", check)
                if let sticky { writer.object("stickCookie", sticky) }
                more(&writer)
            }
        }
    }

    private mutating func check(scheme: String) throws(LabelError) -> FragmentReader.Fragment {
        let key = "loadbalancer.healthcheck"
        for (name, own) in [("port", "\(port)"), ("scheme", scheme)] {
            guard let given = options.text("\(key).\(name)"), given != own else { continue }
            throw options.error("\(key).\(name)", "must be that of the server, \(own)")
        }
        let (path, host) = (options.text("\(key).path"), options.text("\(key).hostname"))
        let (method, headers) = (options.text("\(key).method"), options.all(after: "\(key).headers."))
        let status = try options.number("\(key).status", in: 200...599)
        let interval = max(try options.duration("\(key).interval") ?? .seconds(path == nil ? 2 : 10), .seconds(1))
        let timeout = try options.duration("\(key).timeout") ?? .seconds(5)
        return { writer in
            writer.field("type", path == nil ? "tcp" : "http")
            writer.field("interval", Quantity.text(interval))
            writer.field("timeout", Quantity.text(timeout))
            writer.field("rise", 1)
            guard let path else { return }
            writer.field("path", path)
            writer.field("method", method ?? "GET")
            writer.field("expect", "\(status ?? 200)-\(status ?? 399)")
            if let host { writer.field("host", host) }
            writer.object("headers") { for (name, value) in headers { $0.field(name, value) } }
        }
    }

    private mutating func sticky(_ standardName: () -> String) throws(LabelError) -> FragmentReader.Fragment? {
        let key = "loadbalancer.sticky.cookie"
        let isNamed = options.has(key)
        let switches = [try options.flag(key), try options.flag("loadbalancer.sticky")]
        let (name, sameSite) = (options.text("\(key).name"), options.text("\(key).samesite"))
        let isSecure = try options.flag("\(key).secure")
        options.ignore(["\(key).httponly"])
        guard isNamed, !switches.contains(false) else { return nil }
        return { [name = name ?? standardName()] writer in
            writer.field("name", name)
            writer.field("secure", isSecure ?? false)
            writer.field("sameSite", sameSite?.lowercased() ?? "lax")
        }
    }
}
