package model

import "github.com/martinelli-go/martinelli/integration/search/programs/internal/program"

var notActive = failure(program.NotActive | program.NotExecuted)

// addRefusalIfInactive covers a call that must not activate its grain.
func (c *checker) addRefusalIfInactive(r *refusals, step *program.Step, record *program.Record) {
	var mayBeActivated, mayBeDeactivated bool
	for other := range c.program.All() {
		if other.HasTarget() && other.Grain == step.Grain {
			mayBeActivated = mayBeActivated || !other.Has(program.IfActive)
			mayBeDeactivated = mayBeDeactivated || other.Has(program.Deactivates)
		}
	}

	grain := c.program.Grains[step.Grain]
	staysActive := c.grains[step.Grain].isActivated && !mayBeDeactivated && !grain.Shared && !grain.Fragile

	switch {
	case !mayBeActivated:
		r.require(notActive)
		if c.trace.OnActivate[step.Grain] != nil {
			c.violate(record, "if active: the grain was activated", "no step may activate g%d, but its OnActivate has run", step.Grain)
		}
	case !staysActive:
		r.allow(notActive)
		c.dependsOnTiming = true
	}
}
