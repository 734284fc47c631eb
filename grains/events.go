package grains

import "github.com/martinelli-go/martinelli/grains/wire"

// EventProvider is the storage in which silos keep the events of streams: see package grains/stream. Its only method,
// [wire.EventProvider.Open], opens the event log of a silo.
type EventProvider = wire.EventProvider
