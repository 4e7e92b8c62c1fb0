// LoginAddress: the `http://NAME:PORT/PATH` of a `forwardauth` middleware. Pure.

struct LoginAddress {
    static let key = "forwardauth.address"

    let name: String
    let port: UInt16
    let path: String

    /// nil if the label is missing or malformed.
    init?(_ options: inout LabelOptions) {
        guard let url = options.text(Self.key), url.hasPrefix("http://") else { return nil }
        let rest = url.trimmingPrefix("http://")
        let authority = rest.prefix { $0 != "/" && $0 != "?" }
        let (parts, target) = (authority.split(separator: ":"), rest.dropFirst(authority.count))
        guard !authority.contains("@"), (1...2).contains(parts.count),
            let port = parts.count == 2 ? UInt16(parts[1]) : 80
        else { return nil }
        (name, self.port, path) = (String(parts[0]), port, "/\(target.trimmingPrefix("/"))")
    }
}
