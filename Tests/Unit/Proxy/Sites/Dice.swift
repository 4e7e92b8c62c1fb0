// Dice: the seeded random numbers of the simulated sites.

import Glibc

@testable import Proxy

struct Dice {
    private var state: UInt64

    init(seed: UInt64) { state = StableHash.mix(seed) }

    /// A number between 0 and 1, excluding both.
    mutating func roll() -> Double {
        state &+= StableHash.step
        return (Double(StableHash.mix(state) >> 11) + 0.5) / Double(1 << 53)
    }

    mutating func chance(_ share: Double) -> Bool { roll() < share }

    mutating func uniform(_ low: Double, _ high: Double) -> Double { low + (high - low) * roll() }

    /// Each order of magnitude is equally likely.
    mutating func logUniform(_ low: Double, _ high: Double) -> Double { exp(uniform(log(low), log(high))) }

    mutating func below(_ bound: Int) -> Int { Int(roll() * Double(bound)) }

    mutating func pick<Value>(_ values: Value...) -> Value { values[below(values.count)] }

    mutating func exponential(mean: Double) -> Double { -mean * log(roll()) }

    /// A log-normal factor with a mean of 1.
    mutating func factor(spread: Double) -> Double {
        let normal = sqrt(-2 * log(roll())) * cos(2 * .pi * roll())
        return exp(spread * normal - spread * spread / 2)
    }
}
