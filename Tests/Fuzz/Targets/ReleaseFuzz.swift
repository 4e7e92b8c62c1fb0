// ReleaseFuzz: indexes, lists of releases and the messages about them. What is accepted must survive encoding, and an
// index must give each content a place.

@testable import NodeSites

enum ReleaseFuzz {
    static func run(_ input: [UInt8]) throws {
        if let index = ReleaseIndex(bytes: input) {
            try require(ReleaseIndex(bytes: index.bytes) == index, "the index changes when it is encoded")
            let packed = Set(Pack.all(of: index).flatMap(\.contents))
            try require(packed == Set(index.files.flatMap(\.contents)), "the packs differ from the index")
            try require(packed.allSatisfy { Content($0.pieces) == $0 }, "the pieces don't make up their content")
        }
        if let list = ReleaseList(bytes: input) {
            try require(ReleaseList(bytes: list.bytes) == list, "the list changes when it is encoded")
        }
        if let request = PublishRequest(bytes: input) {
            try require(PublishRequest(bytes: request.bytes) == request, "the request changes when it is encoded")
        }
        if let response = PublishResponse(bytes: input) {
            try require(PublishResponse(bytes: response.bytes) == response, "the response changes when it is encoded")
        }
        if let query = SiteQuery(bytes: input) {
            try require(SiteQuery(bytes: query.bytes) == query, "the query changes when it is encoded")
        }
        if let standing = SiteStanding(bytes: input) {
            try require(SiteStanding(bytes: standing.bytes) == standing, "the standing changes when it is encoded")
        }
        try require(PieceBlocks.decode(input).count <= Piece.batchMax, "a batch has too many pieces")
    }
}
