package host

import "github.com/martinelli-go/martinelli/grains/wire"

// Examine reports health warnings for data that this silo keeps failing to send to other silos in the background.
func (h *Host) Examine(f *wire.Findings) {
	const checkNetwork = "See whether the silos reach each other"
	warn := func(failing *wire.Failing, problem, advice string) {
		failing.Report(f, wire.Trouble{Area: wire.AreaSilo, Name: "variables", What: problem, Next: advice})
	}
	warn(&h.handover.failing, "they cannot be handed over to their new replicas, and this silo may have the only copy of some writes",
		checkNetwork+". Keep this silo's directory meanwhile")
	warn(&h.announcer.failing, "other silos cannot be told which of them this one follows, so its views and processes may miss changes", checkNetwork)
	h.replicator.eachTransfer(func(failing *wire.Failing) {
		warn(failing, "a large one cannot be transferred to another replica", checkNetwork)
	})
}
