package silo

import (
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// inMemoryEvents keeps the events of silos that are all in one process.
type inMemoryEvents struct {
	once     sync.Once
	provider wire.EventProvider
}

// checkStreams refuses streams without Config.Streams, unless the silo is in memory.
func (c Config) checkStreams(kinds map[string]wire.Kind) error {
	if c.Streams != nil || c.Network != nil || c.Listen == "" {
		return nil
	}

	for _, k := range kinds {
		if k.Events() != nil {
			return &ConfigError{"Streams", fmt.Sprintf("is empty, and Grains has the stream %q. Set it to natsserver.New(…) or natsstream.New(…)", k.Name())}
		}
	}

	return nil
}

// eventProvider returns Config.Streams, or else the in-memory provider that the silos of a Network share. It is nil if the silo
// has no streams and no such setting.
func (s *run) eventProvider() wire.EventProvider {
	if s.config.Streams != nil { // even without streams, because the provider may store states
		return s.config.Streams
	}

	for _, k := range s.silo.kinds {
		if e := k.Events(); e != nil {
			shared := &s.config.Network.events
			shared.once.Do(func() { shared.provider = e.Memory() })
			return shared.provider
		}
	}

	return nil
}
