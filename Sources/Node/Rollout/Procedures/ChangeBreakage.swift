// ChangeBreakage: deliberate bugs in the state machines, by which Tests/Unit/Rollout/ChangeSimulation shows that it
// finds such bugs.
//
// They can be switched on only where TRIAD_BREAKAGES is defined (debug builds).

enum ChangeBreakage: CaseIterable, Sendable {
    case noLock, cancelIgnored, reloadIgnored, editIgnored, noDataPasses, canaryOutlivesChange
}

extension ChangeView {
    func breaks(_ breakage: ChangeBreakage) -> Bool {
        #if TRIAD_BREAKAGES
            self.breakage == breakage
        #else
            false
        #endif
    }
}
