// Package laggingsilos has the variables of the tests in which silos leave or crash while transactions commit.
package laggingsilos

import "github.com/martinelli-go/martinelli/grains/variable"

//go:generate go tool grainc .

var (
	// Orders are written once, and have one replica. So nothing heals a write that is lost.
	Orders = variable.By[int64](variable.Set[string]("orders", variable.Replicas(1)))
	// Drafts are overwritten again and again, so their changes are much larger than their values.
	Drafts = variable.By[int64](variable.Register[string]("drafts"))
)
