// PrivilegedChange: the changes of a configuration that the admin token alone doesn't allow, because they would give a shell, a secret
// or a file of the machine to somebody who has read the token on the network.
//
// The rule follows from the key tables: a key is marked `privileged`, or its form says which kind of file it names. It needs only the
// configurations' text, so a client can't learn from an error what a file contains.

import NodeSupport

package enum PrivilegedChange {
    package static let logFolder = "/var/log/triad"

    /// Why the change from the configuration in use to `text` is privileged; nil if it is ordinary.
    /// - Parameter files: the files that `text` names.
    package static func reason(from used: Configuration, to text: [UInt8], naming files: [NamedFile]) -> String? {
        let (before, after) = (parse(used.source.text), parse(text))
        // The reader reports a syntax error.
        if after.isMissing { return nil }
        if let key = Configuration.keyTable.keys.first(where: {
            $0.isPrivileged && !before[$0.name].isSame(as: after[$0.name])
        }) {
            return "changing `\(key.name)`"
        }
        let known = used.source.namedFiles
        let folder = usualFolder(of: used.file)
        for file in files where !known.contains(where: file.isSame) {
            let target = Disk.target(of: Disk.absolute(file.path))
            let isUsual = folder.flatMap { Disk.relative(target, to: $0) } != nil
            switch file.kind {
            case .confidential, .pem: continue
            case .command: return "\(file.key): running a new script, or one with new arguments,"
            case .secret, .data: return "changing `\(file.key)`"
            case .log:
                // Any other file in the configuration's directory may be part of a script.
                if Disk.relative(target, to: Disk.target(of: logFolder)) != nil || isUsual && target.hasSuffix(".log") {
                    continue
                }
                return "\(file.key): writing to \(file.path.printable), which is not in \(logFolder),"
            case .exposed:
                if !isUsual {
                    return
                        "\(file.key): sending \(file.path.printable), which is outside the configuration's directory,"
                }
                let identity = Disk.identity(of: target)
                guard identity != nil,
                    let other = known.first(where: {
                        $0.kind == .confidential && Disk.identity(of: $0.path) == identity
                    })
                else { continue }
                return "\(file.key): sending the file of \(other.key)"
            }
        }
        return nil
    }

    /// The configuration's directory, unless it is one that other programs share, such as /etc or /root.
    private static func usualFolder(of file: String) -> String? {
        let folder = Disk.target(of: Disk.parent(of: Disk.absolute(file)))
        let parts = folder.split(separator: "/")
        let isShared =
            parts.count < 2 && folder != "/triad" || parts.last == "etc" || parts.count == 2 && parts[0] == "home"
        return isShared ? nil : folder
    }

    private static func parse(_ text: [UInt8]) -> JSONValue {
        JSONValue((try? SavedText.decode(text)).flatMap { JSON5.parse(Array($0.utf8)).value })
    }
}
