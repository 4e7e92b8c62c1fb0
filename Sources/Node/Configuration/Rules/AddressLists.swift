// AddressLists: the files of networks that rules name (`fromFile`, `notFromFile`). Reading one blocks.
//
// Only a list's name is part of the configuration and its digest, because nodes download new content at different
// times.

package import NodeSupport
package import Proxy
import Synchronization

/// An address list with the file that it was read from.
package struct AddressFile: Sendable {
    package struct LoadError: Error, Equatable {
        /// Names the file, the cause and the remedy.
        package let text: String
        var unreadableFile: String?
    }

    package let list: AddressList
    package let path: String
    /// The file's state right before it was read.
    package let state: FileState
    /// Why the file can't be used, if `list` has its last good copy instead.
    package var problem: String?

    private static let bytesMax = 256 << 20

    private struct Parsed {
        let state: FileState
        weak var set: AddressSet?
    }

    /// The sets in use. Reloads, plans and restart checks all read the configuration, and share a set through this.
    private static let parsed = Mutex<[Parsed]>([])

    /// Reads a list, unless this process already has the file's current content.
    package static func read(_ path: String) throws(LoadError) -> AddressSet {
        try parsed.withLock { parsed throws(LoadError) in
            let state = FileState(Disk.target(of: Disk.absolute(path)))
            if let known = parsed.first(where: { $0.state == state })?.set { return known }
            let set = try parse(path)
            parsed.removeAll { $0.set == nil }
            parsed.append(Parsed(state: state, set: set))
            return set
        }
    }

    private static func parse(_ path: String) throws(LoadError) -> AddressSet {
        // Opening a pipe would block.
        if Disk.mode(of: path) != nil, !Disk.isRegularFile(path) {
            throw LoadError(text: "\(path) isn't a regular file; name a file with one address or network on each line")
        }
        do {
            let disk = Disk()
            let file = try disk.open(path, .read)
            defer { disk.close(file) }
            var parser = try AddressListParser()
            var (piece, total) = (try disk.readPiece(file), 0)
            if piece.prefix(2).contains(where: { $0 == 0 || $0 >= 0xfe }) {
                // Windows PowerShell writes UTF-16.
                piece = Array(try SavedText.decode(piece + disk.read(file, limit: bytesMax / 8)).utf8)
            }
            while !piece.isEmpty {
                total += piece.count
                if total > bytesMax { throw LoadError(text: "\(path) is larger than 256MiB; split the list") }
                try parser.read(piece)
                piece = try disk.readPiece(file)
            }
            let set = try parser.finish()
            if parser.hasContent { return set }
            throw LoadError(text: "\(path) is blank, as after a failed download; for an empty list, write a comment")
        } catch let error as AddressListParser.ParseError {
            throw LoadError(text: "\(path): line \(error.line) \(error.text)")
        } catch let error as DiskError {
            let remedy = error.readingRemedy ?? "create it on every node, with one address or network on each line"
            throw LoadError(text: "\(WireText.unreadable) \(path): \(error.reason); \(remedy)", unreadableFile: path)
        } catch {
            throw error as? LoadError ?? LoadError(text: "\(path): \(error)")
        }
    }
}

extension Form where Value == [AddressList] {
    static var addressLists: Form {
        Form(.oneOrList("PATH"), files: .confidential, digested: { .list($0.map(\.name)) }) { setting, reader in
            guard case .array = setting.value.content else { return reader.addressList(setting).map { [$0] } }
            guard let elements = setting.elements("a list of paths", &reader.report) else { return nil }
            if elements.isEmpty { reader.report.add(setting, "is empty; name a file, or remove the key") }
            return elements.compactMap { reader.addressList($0) }
        }
    }
}

extension ConfigurationReader {
    static let addressFilesMax = 64

    fileprivate mutating func addressList(_ setting: Setting) -> AddressList? {
        guard let name = setting.string("the path of a file with networks", &report) else { return nil }
        if let known = addressFiles.first(where: { $0.list.name == name }) { return known.list }
        if name.contains("://") {
            report.add(setting, "is a URL, but Triad reads only files; download the list regularly, and name its file")
            return nil
        }
        guard addressFiles.count < Self.addressFilesMax else {
            report.add(setting, "exceeds the limit of \(Self.addressFilesMax) address lists; merge some files")
            return nil
        }
        let (path, state) = (locate(name), FileState(locate(name)))
        do {
            let list = AddressList(name: name, try AddressFile.read(resolve(name)))
            addressFiles.append(AddressFile(list: list, path: path, state: state))
        } catch {
            guard purpose.excuses(.addressList, at: path, isInUse: inUse.paths.contains(path)),
                let set = try? AddressFile.read(LastGoodLists(data: dataDirectory).copy(of: path))
            else {
                report.add(setting, error.text, unreadableFile: error.unreadableFile)
                return nil
            }
            report.warn(setting, "the last good copy of the list is used: \(error.text)")
            addressFiles.append(
                AddressFile(list: AddressList(name: name, set), path: path, state: state, problem: error.text))
        }
        return addressFiles.last?.list
    }
}
