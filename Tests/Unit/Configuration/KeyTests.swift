// KeyTests: what follows from the definition of a key, on a section of its own.

import Testing

@testable import NodeConfiguration
@testable import NodeSupport

@Suite struct KeyTests {
    private struct Lamp: Sendable, Equatable {
        var color = "red"
        var watts = 5
        var isDimmed = false
        var password: String?
        var socket: UInt16 = 1
    }

    private static let table = KeyTable("lamp", "A lamp.", Lamp()) {
        Key(
            "color", \Lamp.color, .name("a color"), "Its color.", onChange: .harmless,
            required: "a color: color: \"red\"")
        Key("watts", \Lamp.watts, .number(1...100, "watts"), "Its power.", onChange: .harmless)
        Key("isDimmed", \Lamp.isDimmed, .flag, "Half of it.", onChange: .harmless).unless {
            $0.watts < 5 ? "is too dark" : nil
        }
        Key("password", optional: \Lamp.password, .name("a password"), "Its password.", onChange: .harmless)
            .ownToNode
        Key("socket", \Lamp.socket, .port, "Where it is plugged in.", onChange: .harmless).afterRestart
    }

    private func read(_ text: String) throws -> (lamp: Lamp?, problems: [String]) {
        var reader = ConfigurationReader(file: "t", environment: { _ in nil })
        let value = try #require(JSON5.parse(Array(text.utf8)).value)
        let lamp = reader.object(Setting(value: value, path: "lamp"), Self.table)?.value
        return (lamp, reader.report.problems.map { "\($0.path): \($0.text)" })
    }

    private func digest(_ lamp: Lamp) -> String { Self.table.digested(lamp).word }

    @Test func itIsReadOrRefused() throws {
        let found = try read("{ color: \"blue\", watts: 7, isDimmed: true }")
        #expect(found.problems == [])
        #expect(found.lamp == Lamp(color: "blue", watts: 7, isDimmed: true))
        let wrong = try read("{ watts: 0, isDimed: true }")
        #expect(wrong.lamp == Lamp())
        #expect(
            Set(wrong.problems) == [
                "lamp.color: is missing; add a color: color: \"red\"",
                "lamp.watts: expected watts: a whole number from 1 to 100, found 0",
                "lamp.isDimed: unknown key; did you mean \"isDimmed\"?",
            ])
        #expect(try read("{ color: \"a\", watts: 1, isDimmed: 7 }").problems == ["lamp.isDimmed: is too dark"])
    }

    @Test func itsDefaultIsThePropertys() {
        let keys = Self.table.documented.keys
        #expect(keys.map(\.standard) == [nil, "5", "false", nil, "1"])
        #expect(keys.map(\.isRequired) == [true, false, false, false, false])
    }

    @Test func onlyWhatNodesAgreeOnAndIsntTheDefaultCounts() {
        #expect(digest(Lamp()) == digest(Lamp(password: "hush")))
        #expect(digest(Lamp()) == "")
        let others = [Lamp(color: "blue"), Lamp(watts: 6), Lamp(isDimmed: true), Lamp(socket: 2)]
        #expect(Set(others.map(digest)).count == others.count)
    }

    @Test func aReloadTellsItAndKeepsWhatAwaitsARestart() {
        let (running, fresh) = (Lamp(), Lamp(watts: 6, socket: 2))
        #expect(Self.table.differences(running, fresh) == ["watts", "socket"])
        #expect(Self.table.waiting(running, fresh) == ["socket"])
        var taken = fresh
        Self.table.keep(running, in: &taken)
        #expect(taken == Lamp(watts: 6))
    }
}
