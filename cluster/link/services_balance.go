package link

import "github.com/martinelli-go/martinelli/actor"

// The services for load balancing. Silos count calls in measurement periods. They use these services only while all of
// them advertise view.BalanceVersion. Neither takes a payload.
const (
	ServiceCounted = actor.OnControl | 46 // tells the leader of the membership that a silo has counted enough calls for a period
	ServiceCounts  = actor.OnControl | 47 // answers with a view.Load, and begins the next period
)
