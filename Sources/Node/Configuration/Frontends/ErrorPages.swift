// ErrorPages: loads the custom error pages (`errorPages`), which must be the same on every node.

import Glibc
import Gossip
import NodeSupport
import Proxy

extension Form where Value == [ErrorPage] {
    static var errorPages: Form {
        Form(
            .map("\"STATUS\"", "PATH"), files: .exposed, written: { $0.isEmpty ? "{}" : nil },
            digested: { pages in
                .composed { writer in
                    writer.varint(pages.count)
                    for page in pages {
                        writer.varint(page.status)
                        writer.string(page.contentType)
                        writer.varint(page.body.count)
                        // Includes the content, because all nodes must have the same pages.
                        writer.raw(SHA256.digest(page.body))
                    }
                }
            },
            read: { $1.errorPages($0) })
    }
}

extension ConfigurationReader {
    fileprivate mutating func errorPages(_ setting: Setting) -> [ErrorPage]? {
        let statuses = ErrorPage.statuses
        guard let fields = Fields(setting, known: statuses.map(String.init), &report) else { return nil }
        return statuses.compactMap { status in
            fields.optional(String(status)).flatMap { errorPage($0, status) }
        }
    }

    private mutating func errorPage(_ setting: Setting, _ status: Int) -> ErrorPage? {
        guard let name = setting.string("the path of a page, such as \"\(status).html\"", &report) else { return nil }
        let path = resolve(name)
        let bytesMax = ProxyLimits.pageBytesMax
        let limit = Quantity.text(bytes: bytesMax)
        let remedy = "shorten it, for example by linking to its images"
        do {
            let saved = try disk.readStored(path, limit: bytesMax)
            let text = (try? SavedText.decode(saved)).map { Array($0.utf8) }
            switch SavedPage(text ?? saved, named: name) {
            case .headAlone:
                report.add(
                    setting,
                    "\(path) starts with HTTP headers but has no empty line after them; add one, followed by the page")
            case .unknown:
                report.add(
                    setting, "\(setting.shown) must end in .html, .json or .txt, which determines its content type")
            case .page(let type, let body):
                if text == nil {
                    report.warn(setting, "\(path) is not UTF-8 text, but is served as UTF-8; save it as UTF-8")
                }
                if body.count <= bytesMax { return ErrorPage(status: status, contentType: type, body: body) }
                report.add(setting, "\(path) is larger than \(limit) in UTF-8; \(remedy)")
            }
        } catch  where error.code == EFBIG {
            report.add(setting, "\(path) is larger than \(limit); \(remedy)")
        } catch {
            report.add(setting, unreadable: path, error, remedy: "create the page on every node")
        }
        return nil
    }
}
