// KeygenCommand: `triad keygen`, a new key for gossip (or a token) on stdout.

package import NodeSupport
import Proxy

package enum KeygenCommand {
    package static let command = Subcommand(
        name: "keygen", summary: "print a random gossip key or admin token (32 bytes in base64)",
        details: [
            "  triad keygen > gossip.key    creates the cluster's gossip key; copy the file to every node",
            "  triad keygen > admin.token   creates a token for the admin commands",
        ],
        run: { _ in
            // A failed write must fail the command, as with `triad keygen > gossip.key` on a full disk.
            if Console.out(Base64.encode(RandomKey.bytes())) { return 0 }
            Console.error("triad keygen: the key could not be written")
            return 1
        })
}
