// WirePhrase: the parts of messages about a configuration that another version of Triad decides on. They are a wire
// format, and must not be reworded.

import Proxy

package enum WirePhrase {
    /// These begin the errors about a key or value that this version doesn't know. A node looks for them in the output of
    /// the installed binary before it restarts.
    package static let unknown = "unknown"
    package static let expected = "expected"
    package static let unknownKey = "\(unknown) key"

    /// Begins the error about any named file that can't be read.
    package static let unreadable = TLSError.unreadableMark

    /// The response of `/ready` for which `triad init` and `triad join` stop waiting.
    package static let noServers = "no server is configured"
}
