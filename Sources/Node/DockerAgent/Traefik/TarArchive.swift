// TarArchive: the entries of the archive in which Docker's engine sends a container's files (POSIX ustar and pax). Pure.

import NodeSupport

enum TarArchive {
    typealias Entry = (path: String, content: Content)

    enum Content: Equatable {
        case file([UInt8])
        case directory
        case link(String)
    }

    private static let blockBytes = 512

    /// - Returns: nil if the archive is malformed or incomplete.
    static func entries(_ bytes: [UInt8]) -> [Entry]? {
        var entries: [Entry] = []
        var rest = bytes[...]
        var extended: [Substring] = []
        while rest.count >= blockBytes {
            let header = rest.prefix(blockBytes)
            if header.allSatisfy({ $0 == 0 }) { return entries }
            func field(at offset: Int, count: Int) -> String {
                String(decoding: header.dropFirst(offset).prefix(count).prefix { $0 != 0 }, as: UTF8.self)
            }
            func record(_ start: String) -> String? {
                extended.first { $0.hasPrefix(start) }.map { String($0.dropFirst(start.count)) }
            }
            rest = rest.dropFirst(blockBytes)
            guard let size = Int(field(at: 124, count: 12).trimmed, radix: 8), (0...rest.count).contains(size) else {
                return nil
            }
            let body = rest.prefix(size)
            let padding = (blockBytes &- size % blockBytes) % blockBytes
            rest = rest.dropFirst(size).dropFirst(padding)
            let path = record(" path=") ?? "\(field(at: 345, count: 155))/\(field(at: 0, count: 100))"
            switch field(at: 156, count: 1) {
            case "x":
                extended = String(decoding: body, as: UTF8.self).split(separator: "\n").map { $0.drop { $0 != " " } }
                continue
            case "2": entries.append((path, .link(record(" linkpath=") ?? field(at: 157, count: 100))))
            case "5": entries.append((path, .directory))
            default: entries.append((path, .file(Array(body))))
            }
            extended = []
        }
        return nil
    }
}
