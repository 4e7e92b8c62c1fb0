// StoredProperty: reads a property by its offset. A key path would copy every struct on its way, and a large site reads
// a million properties for its digests. Unsafe code is allowed in this file (see TidyTests).

struct StoredProperty<Owner, Value>: Sendable {
    private let path: any KeyPath<Owner, Value> & Sendable
    /// nil if the path leads through a computed property, an optional or a reference.
    private let offset: Int?

    init(_ path: any WritableKeyPath<Owner, Value> & Sendable) {
        self.path = path
        offset = MemoryLayout<Owner>.offset(of: path)
    }

    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    func value(in owner: Owner) -> Value {
        guard let offset else { return owner[keyPath: path] }
        return withUnsafePointer(to: owner) {
            (UnsafeRawPointer($0) + offset).assumingMemoryBound(to: Value.self).pointee
        }
    }
}
