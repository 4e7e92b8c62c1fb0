// String+HostName: the spelling of host names that resolvers and certificates share.

extension String {
    /// The host name as certificates and /etc/hosts write it. A trailing dot only marks a name as fully qualified (RFC
    /// 1034, 3.1).
    public var withoutFinalDot: String { hasSuffix(".") ? String(dropLast()) : self }
}
