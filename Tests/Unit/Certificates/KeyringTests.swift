// KeyringTests: which removed gossip keys a node still has after reloads and restarts.

import Testing

@testable import CommonTestSupport
@testable import NodeCertificates

@Suite struct KeyringTests {
    private let data = Scratch()

    /// Starts a node with the first key file and reloads the others. Returns the keys that then decrypt documents.
    @discardableResult private func run(_ files: [[UInt8]]) -> [UInt8] {
        let (keyring, files) = (Keyring(), files.map { $0.map { Keyring.Key(repeating: $0, count: 32) } })
        for keys in files { keyring.remember(keys, in: data.path) }
        #expect(keyring.pollError() == nil)
        return keyring.documentKeys(files.last ?? []).map { $0[0] }
    }

    @Test func aKeyThatAReloadRemovedSurvivesARestart() {
        #expect(run([[1], [2]]) == [2, 1])
        #expect(run([[2]]) == [2, 1])
    }

    @Test func aRotationByRestartsKeepsTheOldKey() {
        for file: [UInt8] in [[1], [1, 2], [2, 1]] { run([file]) }
        #expect(run([[2]]) == [2, 1])
    }

    @Test func anAbandonedRotationKeepsTheNewKey() {
        run([[1], [1, 2], [2, 1], [1]])
        #expect(run([[1]]) == [1, 2])
    }

    @Test func anOldKeyRevealsNoNewerOne() {
        run([[1], [1, 2], [2, 1]])
        #expect(run([[1]]) == [1])
    }

    @Test func aStartWithTheWrongKeyDestroysNothing() {
        run([[1], [2]])
        #expect(run([[9]]) == [9])
        #expect(run([[2]]) == [2, 1])
    }

    @Test func aRetiredKeyNeverEncrypts() { #expect(run([[1], []]) == []) }

    @Test func theLastEightKeysAreKept() { #expect(run((1...12).map { [$0] }) == [12, 4, 5, 6, 7, 8, 9, 10, 11]) }

    @Test func aDamagedFileIsReplaced() {
        data.write("keyring", [200, 200, 200])
        run([[1], [2]])
        #expect(run([[2]]) == [2, 1])
    }

    @Test func aDiskErrorIsReportedAndTheKeyStaysInMemory() {
        let keyring = Keyring()
        for key: Keyring.Key in [[1], [2]] { keyring.remember([key], in: data.file("missing")) }
        #expect(keyring.pollError() != nil && keyring.documentKeys([[2]]) == [[2], [1]])
    }
}
