package link

import "github.com/martinelli-go/martinelli/actor"

// Silos use these services to move kinds of grains between silos according to their transactions. They require the format
// view.RelocateFormat or a later one.
const (
	ServiceSampled = actor.OnControl | 49 // tells the leader of the membership that a silo's load could justify a move
	ServiceSample  = actor.OnControl | 50 // answers with the load of the kinds that may move
)
