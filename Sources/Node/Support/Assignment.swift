// Assignment: stores a value and tells whether it is new, for code that acts only on changes.

/// Returns whether the variable had another value.
package func assign<Value: Equatable>(_ value: Value, to variable: inout Value) -> Bool {
    let hasChanged = variable != value
    variable = value
    return hasChanged
}
