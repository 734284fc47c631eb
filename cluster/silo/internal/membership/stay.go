package membership

import "github.com/martinelli-go/martinelli/cluster/view"

// Stay sets whether the silo must remain a member after [Membership.Leave] has handed over its slots. Leave waits while it is
// set.
func (m *Membership) Stay(staying bool) { m.step(view.Stay{Staying: staying}) }
