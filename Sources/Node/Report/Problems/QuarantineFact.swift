// QuarantineFact: checks, names and orders that this node leaves out.

package struct QuarantineFact: Fact {
    /// As `Quarantine` has them.
    var works: [String]

    package init(works: [String]) { self.works = works }

    package var problems: [Problem] {
        works.map { work in
            let name = work.split(separator: " ", maxSplits: 1).last ?? ""
            return Problem(
                .warning,
                "\(work) is left out on this node: it ended its process twice, and what was known before stays; report it with the "
                    + "log's lines of scout-died, then `triad retry \(name)`")
        }
    }
}
