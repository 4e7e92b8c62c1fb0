// Runtime+Platforms: makes cloud platforms route the VIPs to this node while it owns them, and reports their routes.

import Gossip
import NodeConfiguration
import NodePlatform
import NodeStatus
import NodeSupport
import Proxy

/// The state of the VIPs that cloud platforms route.
struct Platforms {
    fileprivate static let look = Duration.milliseconds(200)

    /// The environment of this process.
    fileprivate let environment = Environment.all
    /// One per VIP; nil for a VIP that moves by ARP alone.
    fileprivate var links: [PlatformLink?] = []
    /// Each link's state at the last poll.
    fileprivate var courses: [AddressCourse?] = []
    /// Each VIP with its script's path. With `digest`, this detects when the links must be rebuilt.
    fileprivate var programs: [String?] = []
    fileprivate var digest = ""
    fileprivate var stage = AddressCourse.Stage.votes
    fileprivate var nextLook = Instant(nanoseconds: 0)

    /// Forces a rebuild, because scripts are passed addresses and interfaces that the cluster can change.
    mutating func outdate() { digest = "" }
}

extension Runtime {
    /// Call in every loop iteration, so that `where` runs as soon as this node is elected and `take` as soon as it
    /// holds the VIP.
    func followPlatforms(now: Instant) {
        // Not `configuration.hasPlatform`, which would copy the whole configuration in every turn.
        guard
            configuration.vips.contains(where: { $0.platform != nil }) || platforms.links.contains(where: { $0 != nil })
        else { return }
        let stage: AddressCourse.Stage =
            core.holdsAddress
            ? .owns : core.role == .leader ? .leads : configuration.nodes[me.index].votesOnly ? .votes : .standsBy
        guard stage != platforms.stage || now >= platforms.nextLook else { return }
        (platforms.stage, platforms.nextLook) = (stage, now.advanced(by: Platforms.look))
        adoptPlatforms()
        for (index, link) in platforms.links.enumerated() {
            guard let (course, news) = link?.follow(stage, now: now) else { continue }
            platforms.courses[index] = course
            for one in news { tell(one, of: configuration.vips[index].host) }
        }
    }

    /// Builds the links at startup and after a configuration change.
    private func adoptPlatforms() {
        let wanted = configuration.vips.map { vip in vip.platform.map { "\(vip.host) \($0)" } }
        guard (wanted, configuration.digest) != (platforms.programs, platforms.digest) else { return }
        let programs = configuration.platformPrograms(on: me.index, inherited: platforms.environment)
        // The previous index of each VIP, if it had one.
        let places = wanted.map { name in name.flatMap { platforms.programs.firstIndex(of: $0) } }
        let links = zip(programs, places).map { program, place -> PlatformLink? in
            guard let program else { return nil }
            guard let place, let link = platforms.links[place] else { return PlatformLink(program) }
            link.use(program)
            return link
        }
        // Stop the scripts of links that were removed.
        for link in platforms.links where !links.contains(where: { $0 === link }) {
            _ = link?.follow(.votes, now: Instant.now)
        }
        (platforms.links, platforms.programs, platforms.digest) = (links, wanted, configuration.digest)
        platforms.courses = places.map { $0.flatMap { platforms.courses[$0] } }
    }

    private func tell(_ news: AddressCourse.News, of vip: String) {
        switch news {
        case .arrived(let after):
            let span = StatusText.span(after.milliseconds / 1000)
            // Scripts look for "leads VIP here".
            log.add(.network, "the platform's route leads \(vip) here after \(span)")
        case .strayed(let place):
            log.add(.network, "reclaiming \(vip): the platform routed it \(place.report().place)", level: .warning)
        }
    }

    // MARK: Status

    func platformFacts(now: Instant) -> [PlatformFact] {
        guard configuration.hasPlatform else { return [] }
        return configuration.vips.indices.map { index in
            let course = platforms.courses.indices.contains(index) ? platforms.courses[index] : nil
            return PlatformFact(
                vip: configuration.vips[index].host, node: configuration.nodes[me.index].id,
                platform: course?.stage == .owns ? course?.report(now: now) : nil,
                obstacle: course?.stage == .standsBy ? course?.problem : nil)
        }
    }
}

extension AddressCourse {
    func report(now: Instant) -> StatusReport.VIP.Platform {
        let seconds = since.duration(to: now).milliseconds / 1000
        return place?.report(sinceSeconds: seconds, problem: problem)
            ?? .init(leads: .unknown, sinceSeconds: seconds, problem: problem)
    }
}
