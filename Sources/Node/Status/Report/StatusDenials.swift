// StatusDenials: the address lists and bans in a status report, in `/status` and in `/metrics`.

import NodeSupport

extension StatusReport {
    package struct Denials: Sendable, Equatable {
        struct List: Sendable, Equatable {
            /// As the configuration spells it.
            var file: String
            var networks: Int
        }

        var lists: [List] = []
        package var bans = BanList()
    }
}

extension StatusReport.Denials {
    func write(to writer: inout JSONWriter) {
        bans.write(to: &writer)
        writer.array("addressLists") { writer in
            for list in lists {
                writer.object { writer in
                    writer.field("file", list.file)
                    writer.field("networks", list.networks)
                }
            }
        }
    }

    func write(to writer: inout MetricsWriter) {
        writer.family("bans", .gauge, "Banned addresses and networks.")
        writer.sample(bans.count)
        writer.family("address_list_networks", .gauge, "Distinct networks of an address list, as this node uses it.")
        for list in lists { writer.sample(list.networks, ["file": list.file]) }
    }
}
