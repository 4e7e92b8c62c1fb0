// SortedWalk: looks up servers in ascending order in an array that is sorted by server. A pass over all servers takes
// linear time, where binary searches would delay the heartbeats of a large site.

/// An element of an array that is sorted by server.
protocol ServerKeyed {
    var key: ServerID { get }
}

struct SortedWalk<Element: ServerKeyed> {
    private let elements: [Element]
    private var position: Int

    /// - Parameter first: no earlier server will be looked up.
    init(_ elements: [Element], from first: ServerID? = nil) {
        self.elements = elements
        position = first.map { first in elements.partitioningIndex { $0.key < first } } ?? 0
    }

    /// Reads a part of the server's element, which is quicker than copying all of it.
    /// - Parameter wanted: greater than the server of the previous call.
    mutating func find<Part>(_ wanted: ServerID, _ read: (Element) -> Part) -> Part? {
        while position < elements.count {
            let found = elements[position].key
            let isWanted = found == wanted
            if !isWanted, wanted < found { return nil }
            position += 1
            if isWanted { return read(elements[position - 1]) }
        }
        return nil
    }

    mutating func contains(_ wanted: ServerID) -> Bool { find(wanted) { _ in true } ?? false }
}

extension ServerID: ServerKeyed {
    var key: ServerID { self }
}

extension ServerRecord: ServerKeyed {
    var key: ServerID { id }
}

extension ViewEntry: ServerKeyed {
    var key: ServerID { server }
}
