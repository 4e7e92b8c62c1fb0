// RuleBodies: the body of a rule's fixed response: `body` or `bodyFile`, and `contentType`.

import Glibc
import Gossip
import NodeSupport
import Proxy

extension Configuration.RequestRule {
    struct Body: Sendable, Equatable {
        var bytes: [UInt8]
        /// The content type if the rule names none; nil if the file's name doesn't tell it.
        var impliedType: String?
    }
}

extension Form where Value == Configuration.RequestRule.Body {
    static var bodyText: Form {
        Form("TEXT", digested: { fingerprint($0) }) { setting, reader in
            guard case .string(let text) = setting.value.content else {
                reader.report.add(setting, "expected the body as a string, found \(setting.value.kind)")
                return nil
            }
            if text.utf8.count <= ProxyLimits.pageBytesMax {
                return .init(bytes: Array(text.utf8), impliedType: SavedPage.types["txt"])
            }
            reader.reportLargeBody(setting)
            return nil
        }
    }

    static var bodyFile: Form {
        Form("PATH", files: .exposed, digested: { fingerprint($0) }, read: { $1.bodyFile($0) })
    }

    /// Includes the content, because all nodes must send the same response.
    private static func fingerprint(_ body: Value) -> DigestValue {
        .bytes(SHA256.digest(body.bytes) + Array((body.impliedType ?? "").utf8))
    }
}

extension Form where Value == String {
    static var contentType: Form {
        Form("TYPE", digested: { .text($0) }) { setting, reader in
            guard let text = setting.string("a media type, such as \"application/json\"", &reader.report) else {
                return nil
            }
            if text.contains("/"), text.utf8.count <= 200, text.allSatisfy(\.isASCII), text == text.trimmed {
                return text
            }
            reader.report.add(setting, "\(setting.shown) isn't a media type; write one such as \"application/json\"")
            return nil
        }
    }
}

extension ConfigurationReader {
    fileprivate mutating func reportLargeBody(_ setting: Setting) {
        let limit = Quantity.text(bytes: ProxyLimits.pageBytesMax)
        report.add(setting, "is larger than \(limit); shorten it, or publish it to a backend with `files`")
    }

    fileprivate mutating func bodyFile(_ setting: Setting) -> Configuration.RequestRule.Body? {
        guard let name = setting.string("the path of a file, such as \"maintenance.html\"", &report) else { return nil }
        let path = resolve(name)
        do {
            let ending = name.split(separator: ".").last.map(String.init) ?? ""
            return .init(
                bytes: try disk.readStored(path, limit: ProxyLimits.pageBytesMax), impliedType: SavedPage.types[ending])
        } catch  where error.code == EFBIG {
            reportLargeBody(setting)
        } catch {
            report.add(setting, unreadable: path, error, remedy: "create the file on every node")
        }
        return nil
    }

    /// Checks that the keys of a body fit together, and with the rule's `answer`.
    mutating func checkBody(_ rule: Configuration.RequestRule, _ fields: Fields) {
        guard let setting = fields.optional("bodyFile") ?? fields.optional("body") else {
            if let type = fields.optional("contentType") {
                report.add(type, "applies only to body or bodyFile; add one")
            }
            return
        }
        if rule.bodyText != nil, rule.bodyFile != nil {
            report.add(setting, "can't be combined with body; remove one of them")
        } else if rule.answer == nil {
            report.add(setting, "needs a status; add answer: 200")
        } else if rule.answer == 204 {
            report.add(setting, "can't be sent with status 204, which has no body; write answer: 200")
        } else if rule.contentType == nil, let file = rule.bodyFile, file.impliedType == nil {
            report.add(
                setting,
                "\(setting.shown) doesn't end in .html, .json or .txt; add its type, such as contentType: \"image/png\""
            )
        }
    }
}
