package link

import (
	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The services by which silos ask each other about clients and devices.
const (
	ServiceKnown  = actor.OnControl | 60 // whether a silo has a connection with the client at an address
	ServiceRevoke = actor.OnControl | 61 // tells a silo that a principal or a variable must be authorized again
)

// GuestsVersion is the version by which a member advertises that it has these services. Guests are clients and devices.
//
// Deprecated: All silos have these services, so members no longer advertise it.
var GuestsVersion = view.Pair{Name: "guests", Value: "1"}
