// Secrets: loads the gossip keys, the tokens and the status password. If an environment variable
// supplies a secret, its file isn't read. Messages never contain a secret.

import Gossip
import Proxy

extension ConfigurationReader {
    static let keyBytes = 32
    static let keysMax = 8
    static let tokenBytesMin = 8
    /// A shorter token can be guessed, but is still accepted so that existing installations keep working.
    static let tokenBytesAdvised = 16
    private static let secretFileBytesMax = 64 << 10

    /// The keys of TRIAD_GOSSIP_KEY or of the key file. Without either: none, which only a cluster of one may have.
    mutating func gossipKeys(_ root: Fields, nodes: Int) -> [[UInt8]] {
        if let text = environment("TRIAD_GOSSIP_KEY"), !text.isEmpty {
            return parseKeys(text, source: "TRIAD_GOSSIP_KEY", at: nil)
        }
        let section = root.optional("gossip") ?? root.setting
        // The wrong type has already been reported.
        guard case .object = section.value.content else { return [] }
        guard let keyFile = root.optional("gossip")?.member("keyFile") else {
            if nodes > 1 {
                report.add(
                    section.value.position, "gossip.keyFile",
                    "is missing; a cluster of \(nodes) nodes needs a key, or anyone could change its state: "
                        + "run `triad keygen > gossip.key`, copy that file to every node and add "
                        + "gossip: { keyFile: \"gossip.key\" } (or set TRIAD_GOSSIP_KEY)")
            }
            return []
        }
        guard let name = keyFile.string("the path of a key file", &report) else { return [] }
        let remedy = "make one with `triad keygen > \(name)` and copy it to every node (or set TRIAD_GOSSIP_KEY)"
        guard let text = secretFile(keyFile, name, remedy: remedy) else { return [] }
        return parseKeys(text, source: resolve(name), at: keyFile)
    }

    private mutating func parseKeys(_ text: String, source: String, at setting: Setting?) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        let before = report.count
        let path = setting?.path ?? ""
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (index, line) in lines.enumerated() {
            let line = line.trimmed
            if line.isEmpty || line.hasPrefix("#") { continue }
            guard let key = Base64.decode(line), key.count == Self.keyBytes else {
                let text = "\(source): line \(index + 1) is not a key: a key is 32 bytes in base64 (44 characters), "
                report.add(setting?.value.position, path, text + "as `triad keygen` prints it")
                continue
            }
            keys.append(key)
        }
        if keys.isEmpty, report.count == before {
            report.add(setting?.value.position, path, "\(source) contains no key; `triad keygen` prints one")
        }
        if keys.count > Self.keysMax {
            report.add(setting?.value.position, path, "\(source) contains \(keys.count) keys; at most \(Self.keysMax)")
        }
        return keys
    }

    /// The admin token of TRIAD_TOKEN or of the token file; nil: admin requests are refused.
    mutating func adminToken(_ tokenFile: Setting?) -> String? {
        if let text = environment("TRIAD_TOKEN"), !text.isEmpty {
            return checked(text, "TRIAD_TOKEN", at: nil)
        }
        guard let tokenFile, let name = tokenFile.string("the path of a token file", &report) else { return nil }
        let remedy = "make one with `triad keygen > \(name)` (or set TRIAD_TOKEN)"
        guard let text = secretFile(tokenFile, name, remedy: remedy) else { return nil }
        return checked(text, resolve(name), at: tokenFile)
    }

    mutating func scopedSecret(_ file: Setting) -> String? {
        guard let name = file.string("the path of a token file", &report) else { return nil }
        let remedy = "make one with `triad keygen > \(name)` and copy it to every node"
        guard let text = secretFile(file, name, remedy: remedy) else { return nil }
        return checked(text, resolve(name), at: file, bytesMin: Self.tokenBytesAdvised)
    }

    /// The warning of `triad check` for a token that is short enough to guess.
    func advice(on token: String?, _ tokenFile: Setting?) -> ConfigurationError? {
        guard let token, token.utf8.count < Self.tokenBytesAdvised else { return nil }
        let isVariable = environment("TRIAD_TOKEN")?.isEmpty == false
        return ConfigurationError(
            file: file, position: isVariable ? nil : tokenFile?.value.position,
            path: isVariable ? "TRIAD_TOKEN" : tokenFile?.path ?? "",
            text:
                "the admin token has \(token.utf8.count) characters and can be guessed; make one with `triad keygen` (at least "
                + "\(Self.tokenBytesAdvised))")
    }

    mutating func password(_ passwordFile: Setting) -> String? {
        guard let name = passwordFile.string("the path of a password file", &report) else { return nil }
        let remedy = "write the password into it, on one line"
        guard let text = secretFile(passwordFile, name, remedy: remedy) else { return nil }
        return checked(text, resolve(name), at: passwordFile)
    }

    private mutating func checked(_ text: String, _ source: String, at setting: Setting?, bytesMin: Int = tokenBytesMin)
        -> String?
    {
        let secret = text.trimmed
        guard secret.utf8.count >= bytesMin, secret.utf8.allSatisfy({ (33...126).contains($0) }) else {
            let rule = "at least \(bytesMin) visible ASCII characters on one line, without spaces"
            report.add(setting?.value.position, setting?.path ?? "", "\(source) must contain \(rule)")
            return nil
        }
        return String(secret)
    }

    /// - Parameter isList: the file may be large, and a line in another encoding doesn't spoil the others.
    mutating func secretFile(_ setting: Setting, _ name: String, isList: Bool = false, remedy: String) -> String? {
        let path = resolve(name)
        do {
            let bytes = try disk.readStored(path, limit: isList ? UserFile.bytesMax : Self.secretFileBytesMax)
            if let text = try? SavedText.decode(bytes) { return text }
            if isList { return String(decoding: bytes, as: UTF8.self) }
            report.add(setting, "\(path) is not text; \(remedy)")
        } catch {
            // Don't advise recreating a file that exists but isn't readable.
            report.add(setting, unreadable: path, error, remedy: remedy)
        }
        return nil
    }
}
