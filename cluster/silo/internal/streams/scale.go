package streams

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file connects a log that stores events on the silos with the membership, so that the log survives a scale-down.

// embeddedLog is an event log that runs a server in each silo. Package natsserver implements and documents it.
type embeddedLog interface {
	FollowSilos(states func() (staying, departed []string))
	HandOver(ctx context.Context) error
	Needs(store string) error
}

const (
	// maxHandOverTime bounds the handover of a silo that has no deadline, as in a drain.
	maxHandOverTime = 10 * time.Minute
	// shutdownReserve is the part of a deadline that is reserved for shutting the silo down after the handover.
	shutdownReserve = 2 * time.Second
)

// followSilos gives an embedded log access to the states of the silos.
func (s *Streams) followSilos() {
	if log, ok := s.Events.(embeddedLog); ok {
		log.FollowSilos(s.siloStates)
	}
}

// siloStates returns the stores whose silos are running and are not leaving, and those that have departed: their silos have
// handed their variables over, and stayed away for longer than a restart takes. It returns none before view.CausalFormat, because
// silos of release 0.5 do not support removing a departed silo's server.
func (s *Streams) siloStates() (staying, departed []string) {
	if !s.Membership.IsServing() || s.Membership.Format() < view.CausalFormat {
		return nil, nil
	}

	for _, member := range s.Self.Views.Current().Members {
		switch {
		case member.State == view.Active || member.State == view.Joining:
			staying = append(staying, string(member.ID))
		case !member.Alive() && s.Membership.HasDeparted(member.ID):
			departed = append(departed, string(member.ID))
		}
	}

	return staying, departed
}

// BeginHandOver starts to hand over the events of a silo that stops, concurrently with its other handovers. The returned function
// waits for the end. It does not wait if the silo could not leave the membership, because no other silo then takes the events.
func (s *Streams) BeginHandOver(ctx context.Context) (finish func()) {
	log, ok := s.Events.(embeddedLog)
	if !ok {
		return func() {}
	}

	limit := maxHandOverTime
	if deadline, ok := ctx.Deadline(); ok {
		available := time.Until(deadline)
		limit = min(limit, max(available-shutdownReserve, available/2))
	}
	ctx, cancel := context.WithTimeout(ctx, limit)

	result := make(chan error, 1) // capacity 1: the goroutine can exit before finish is called
	go func() { result <- log.HandOver(ctx) }()

	return func() {
		defer cancel()

		if !s.Membership.HasLeft() {
			cancel()
			<-result
			return
		}

		if err := <-result; err != nil {
			s.Self.Log.Warn("this silo stops before it has handed its events over: if streams stop, start it again with the same directory", "error", err)
		}
	}
}

// Needs returns an error if the streams may lose events when a store is removed.
func (s *Streams) Needs(store view.SiloID) error {
	if log, ok := s.Events.(embeddedLog); ok {
		return log.Needs(string(store))
	}

	return nil
}
