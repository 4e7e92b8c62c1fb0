// Limits: limits on request sizes and connections (`limits`), parsed into the data plane's own type.

import NodeSupport
import Proxy

extension ProxyLimits {
    static let keyTable = KeyTable(
        "limits", "Limits on request sizes, connections and retries.", ProxyLimits()
    ) {
        Key(
            "requestHead", \.headBytesMax, .size(1024...(1 << 20)),
            "The maximum size of the first line and headers together, of a request and of a response. A larger response becomes a 502. At most `buffer`.",
            onChange: .canary)
        Key(
            "headers", \.fieldsMax, .number(8...10_000, "a limit"),
            "The maximum number of headers in a request or response.", onChange: .canary)
        Key(
            "requestBody", \.requestBodyBytesMax, .requestBody,
            "The maximum size of a request body. Larger requests get 413. By default unlimited.", onChange: .sample)
        Key(
            "connections", \.connectionsMax, .number(1...1_000_000, "a limit"),
            "The maximum number of client connections per worker thread. The default grows if CPU limits reduce the `workers`.",
            onChange: .canary
        ).marking { $0.areConnectionsExplicit = true }
        Key(
            "retries", \.retriesMax, .number(0...7, "a limit"),
            "The maximum number of retries on other servers for a failed request. `backends[].retries.max` overrides it.",
            onChange: .canary
        )
        Key(
            "buffer", \.bufferBytes, .size(4096...(1 << 20)),
            "The size of one I/O buffer. Raise it together with `requestHead` if headers, such as large cookies, don't fit. Each request in progress holds a few buffers, so its memory grows in proportion. Idle connections hold none.",
            onChange: .canary
        ).afterRestart
        Key(
            "minimumRate", \.minimumRate, .size(0...(1 << 20)),
            "The minimum transfer rate of a client, in bytes per second, averaged over 20s or over a raised `timeouts.client`. Slower clients are disconnected. `\"0B\"` disables the limit.",
            onChange: .canary
        )
    }
}

extension BackendLimits {
    static let keyTable = KeyTable("backends[].limits", "The limits of one backend.", BackendLimits()) {
        Key(
            "requestBody", optional: \.requestBodyBytesMax, .ownRequestBody,
            "The maximum size of a request body, which may be above or below the top-level limit. `\"0B\"` accepts any size. By default the top-level `limits.requestBody`.",
            onChange: .sample)
    }
}

extension Form where Value == UInt64 {
    fileprivate static var ownRequestBody: Form {
        Form(.size, digested: { .text("\($0)") }) { setting, reader in
            setting.bytes(0...(1 << 50), &reader.report).map { $0 == 0 ? .max : UInt64($0) }
        }
    }

    fileprivate static var requestBody: Form {
        Form(.size, digested: { .optional($0 == .max ? nil : "\($0)") }) { setting, reader in
            guard let size = setting.bytes(0...(1 << 50), &reader.report) else { return nil }
            if size > 0 { return UInt64(size) }
            // Zero disables the limit, as for minimumRate.
            reader.report.warn(
                setting,
                "\(setting.shown) disables the limit, so bodies of any size are accepted; set a maximum, or remove the key"
            )
            return .max
        }
    }
}

extension ConfigurationReader {
    mutating func limits(_ setting: Setting) -> ProxyLimits? {
        guard let (limits, fields) = object(setting, ProxyLimits.keyTable) else { return nil }
        if limits.headBytesMax > limits.bufferBytes {
            report.add(
                fields.optional("requestHead") ?? setting,
                "the request head (\(Quantity.text(bytes: limits.headBytesMax))) must fit one buffer "
                    + "(\(Quantity.text(bytes: limits.bufferBytes))); lower limits.requestHead or raise limits.buffer")
        }
        return limits
    }
}
