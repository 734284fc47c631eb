package host

import "github.com/martinelli-go/martinelli/grains/wire"

// Examine reports what this silo keeps failing to send to others in the background.
func (h *Host) Examine(f *wire.Findings) {
	const reach = "See whether the silos reach each other"
	tell := func(failing *wire.Failing, what, next string) {
		failing.Report(f, wire.Trouble{Area: wire.AreaSilo, Name: "variables", What: what, Next: next})
	}
	tell(&h.handover.failing, "they cannot be handed over to their new replicas, and this silo may have the only copy of some writes", reach+". Keep this silo's directory meanwhile")
	tell(&h.announcer.failing, "other silos cannot be told which of them this one follows, so its views and processes may miss changes", reach)
	h.replicator.eachTransfer(func(failing *wire.Failing) {
		tell(failing, "a large one cannot be brought to another replica", reach)
	})
}
