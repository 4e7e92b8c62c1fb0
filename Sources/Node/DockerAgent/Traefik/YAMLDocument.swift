// YAMLDocument: reads YAML into an OptionTree with the system's libyaml, which is loaded at run time. Like Traefik, it
// reads only a file's first document, and skips the keys that have no value.

import Glibc

struct YAMLDocument {
    private typealias Pointer = UnsafeMutableRawPointer
    private typealias Initialize = @convention(c) (Pointer) -> Int32
    private typealias SetInput = @convention(c) (Pointer, UnsafePointer<UInt8>?, Int) -> Void
    private typealias Load = @convention(c) (Pointer, Pointer) -> Int32
    private typealias GetNode = @convention(c) (Pointer, Int32) -> Pointer?
    private typealias Delete = @convention(c) (Pointer) -> Void

    private enum Node {
        case null
        case scalar(String)
        case sequence([Int32])
        /// Keys and values alternate.
        case mapping([Int32])
    }

    /// The structures of yaml.h on 64-bit machines. They are public, so the library's name fixes them.
    private enum Layout {
        /// More than `yaml_parser_t` (480) and `yaml_document_t` (104) need.
        static let structureBytes = 1_024
        static let problemLineOffset = 40
        static let startOffset = 16
        static let lengthOffset = 24
        static let styleOffset = 32
        static let topOffset = 32
        static let scalarType: Int32 = 1
        static let sequenceType: Int32 = 2
        static let plainStyle: Int32 = 1
    }

    private static let library = "libyaml-0.so.2"
    /// Aliases can multiply a small file, or contain themselves.
    private static let valuesMax = 50_000
    private static let root: Int32 = 1

    private var nodes: [Int32: Node] = [:]
    private var count = 0

    static func parse(_ text: String) throws(UnreadableOptions) -> OptionTree {
        var document = YAMLDocument()
        try document.load(Array("\(text)\n".utf8))
        let tree = try document.tree(root, key: "", depth: 0)
        if tree.isList || tree.value?.isEmpty == false { throw UnreadableOptions("it has no YAML keys; correct it") }
        return tree
    }

    private mutating func tree(_ id: Int32, key: String, depth: Int) throws(UnreadableOptions) -> OptionTree {
        count += 1
        guard count <= Self.valuesMax, depth <= OptionTree.depthMax else {
            throw UnreadableOptions("it has too many values or levels; split or simplify it")
        }
        let option = OptionTree(key: key)
        switch nodes[id] {
        case nil, .null: break
        case .scalar(let text): option.value = text
        case .sequence(let elements):
            option.isList = true
            for (index, element) in elements.enumerated() {
                option.children.append(try tree(element, key: "\(index)", depth: depth + 1))
            }
        case .mapping(let ids):
            var merged: [OptionTree] = []
            var empty: Set<String> = []
            var rest = ids[...]
            while let name = rest.popFirst(), let value = rest.popFirst() {
                guard case .scalar(let key) = nodes[name] else {
                    throw UnreadableOptions("it has a key that isn't text; correct it")
                }
                let child = try tree(value, key: key, depth: depth + 1)
                if case .null = nodes[value] { empty.insert(key) }
                if key == "<<" {
                    merged.append(contentsOf: child.isList ? child.children.flatMap(\.children) : child.children)
                } else {
                    option.children.append(child)
                }
            }
            var keys = Set(option.children.map(\.key))
            if keys.count < option.children.count { throw UnreadableOptions("it has a key twice; remove one") }
            option.children.append(contentsOf: merged.filter { keys.insert($0.key).inserted })
            option.children.removeAll { empty.contains($0.key) }
        }
        return option
    }

    private mutating func load(_ bytes: [UInt8]) throws(UnreadableOptions) {
        let initialize: Initialize = try Self.function("yaml_parser_initialize")
        let setInput: SetInput = try Self.function("yaml_parser_set_input_string")
        let load: Load = try Self.function("yaml_parser_load")
        let getNode: GetNode = try Self.function("yaml_document_get_node")
        let deleteParser: Delete = try Self.function("yaml_parser_delete")
        let deleteDocument: Delete = try Self.function("yaml_document_delete")
        let parser = Pointer.allocate(byteCount: Layout.structureBytes, alignment: 16)
        defer { parser.deallocate() }
        let document = Pointer.allocate(byteCount: Layout.structureBytes, alignment: 16)
        defer { document.deallocate() }
        guard initialize(parser) == 1 else { throw UnreadableOptions("libyaml is out of memory; try again") }
        defer { deleteParser(parser) }
        let isLoaded = bytes.withUnsafeBufferPointer {
            setInput(parser, $0.baseAddress, $0.count)
            return load(parser, document) == 1
        }
        guard isLoaded else {
            let line = parser.load(fromByteOffset: Layout.problemLineOffset, as: Int.self)
            throw UnreadableOptions("line \(line + 1) isn't valid YAML; correct it")
        }
        defer { deleteDocument(document) }
        var id = Self.root
        while let node = getNode(document, id) {
            nodes[id] = Self.copy(node)
            id += 1
        }
    }

    private static func copy(_ node: Pointer) -> Node {
        let type = node.load(as: Int32.self)
        if type == Layout.scalarType {
            let start = node.load(fromByteOffset: Layout.startOffset, as: UnsafePointer<UInt8>.self)
            let length = node.load(fromByteOffset: Layout.lengthOffset, as: Int.self)
            let text = String(decoding: UnsafeBufferPointer(start: start, count: length), as: UTF8.self)
            let isPlain = node.load(fromByteOffset: Layout.styleOffset, as: Int32.self) == Layout.plainStyle
            return isPlain && ["", "~", "null", "Null", "NULL"].contains(text) ? .null : .scalar(text)
        }
        let start = node.load(fromByteOffset: Layout.startOffset, as: UnsafePointer<Int32>.self)
        let top = node.load(fromByteOffset: Layout.topOffset, as: UnsafePointer<Int32>.self)
        let ids = Array(UnsafeBufferPointer(start: start, count: start.distance(to: top)))
        return type == Layout.sequenceType ? .sequence(ids) : .mapping(ids)
    }

    private static func function<Function>(_ name: String) throws(UnreadableOptions) -> Function {
        guard let handle = dlopen(library, RTLD_NOW), let symbol = dlsym(handle, name) else {
            throw UnreadableOptions("\(library) is missing; install libyaml-0-2 (Debian, Ubuntu) or libyaml (RPM)")
        }
        return unsafeBitCast(symbol, to: Function.self)
    }
}
