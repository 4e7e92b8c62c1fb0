// CrashText: the part of a crash's event that other nodes recognize. It is a wire format, and must not be reworded.

package enum CrashText {
    /// Precedes what the process was doing. That may be a client's request, so anonymous readers get the text up to here.
    package static let beforeWork = "; it worked on "
}
