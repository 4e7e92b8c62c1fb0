// SelectionFact: a backend with `balance: "single"` needs a server, and the cluster can't agree on one.

package import NodeConfiguration
import NodeSupport

package struct SelectionFact: Fact {
    let backend: String
    let obstacle: SelectionObstacle

    package init(backend: String, _ obstacle: SelectionObstacle) { (self.backend, self.obstacle) = (backend, obstacle) }

    package var problems: [Problem] { [Problem(.outage, obstacle.text(backend: backend)).ofBackend] }
}
