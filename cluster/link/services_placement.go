package link

import "github.com/martinelli-go/martinelli/actor"

// Silos use these services to place grains according to their transactions, from view.RelocateFormat on.
const (
	ServiceSampled = actor.OnControl | 49 // tells the leader of the membership that a silo's load could justify a move
	ServiceSample  = actor.OnControl | 50 // answers with the load of the kinds that may move
)
