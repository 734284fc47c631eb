package identity

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file detects old copies of data directories. A copy lacks votes and log entries that its store has acknowledged, so it
// must not take part in the logs.
//
//  1. Advance saves a new progress marker every two seconds, and only then sends it to the voters. So a power failure loses no
//     marker that other silos know.
//  2. At the beginning of each connection, both silos send their consensus.Run (Introduce). It names the incarnation, and the
//     newest marker that the directory had when the incarnation began.
//  3. Store.Meet compares that marker with the newest marker that it knows for the store. If the directory lacked the newest
//     marker, Meet refuses the connection, and sends the known Run as the reason.
//  4. The refused silo verifies that reason (Refused). If the reason is true, the store is permanently excluded.

// identity implements actor.Identity. It introduces this silo's store on each connection, and checks the other side's.
type identity struct {
	store    *consensus.Store
	releases *releaseCheck
}

// Introduce implements actor.Identity.
func (i identity) Introduce() actor.Introduction {
	run, _ := json.Marshal(introduction{i.store.Run(), view.Format}) // numbers and strings always encode
	return actor.Introduction{Cluster: i.store.Cluster(), Store: i.store.ID(), Run: run}
}

// Meet implements actor.Identity.
func (i identity) Meet(other actor.Introduction) (refusal []byte, err error) {
	var intro introduction
	if len(other.Run) == 0 || json.Unmarshal(other.Run, &intro) != nil || intro.Store != other.Store {
		return nil, nil // a tool, which has no store
	}

	if other.Cluster == "" {
		i.releases.recordJoiner(intro)
	} else if err := i.releases.checkPeer(intro); err != nil {
		return []byte("{}"), err // the old silo reads {} as a marker that belongs to no store, and so does not mistake itself for an old copy
	}

	err = i.store.Meet(intro.Run)
	if old := (*consensus.OldCopy)(nil); errors.As(err, &old) {
		refusal, _ = json.Marshal(old.Known)
	}

	return refusal, err
}

// Refused implements actor.Identity. Store.Outdate returns an error if the refusal proves that this directory is an old copy.
func (i identity) Refused(refusal []byte) error {
	var known consensus.Run
	if err := json.Unmarshal(refusal, &known); err != nil {
		return err
	}
	return i.store.Outdate(known)
}

// markerInterval is the time between progress markers, and so the maximum age of a directory copy that other silos cannot
// distinguish from the newest one. A silo that is paused or partitioned announces no markers, which adds to that age.
const markerInterval = 2 * time.Second

// Advance saves a progress marker every markerInterval, and when the silo begins to serve, until ctx ends.
func (s *Self) Advance(ctx context.Context, monitor *health.Health, serving <-chan struct{}) {
	tick := time.NewTicker(markerInterval)
	defer tick.Stop()

	failing := monitor.Chore("directory", "the silo cannot record its progress, so an old copy of its directory would not be detected",
		"See whether its disk works and has free space")

	// Each marker records whether the silo was serving at the time. Of two copies, the one that has served more recently wins.
	saveMarker := s.Store.AdvanceWaiting
	startedServing := serving
	for {
		select {
		case <-s.Views.Lull.Tick(tick):
			backoff.Align(tick, markerInterval)
		case <-startedServing:
			saveMarker = s.Store.Advance
			startedServing = nil
		case <-ctx.Done():
			return
		}

		if lifetime.IsClosed(serving) { // until the silo serves, its membership table may be stale
			s.Store.SetWitnesses(silosToAsk(s.Views.Current().Members, s.ID))
		}

		run, err := saveMarker(time.Now())
		failing.Note(err)
		s.announceMarker(run, err)
	}
}

// silosToAsk returns the silos that the next start asks whether the directory is an old copy. Voters come first, because only
// they receive every marker.
func silosToAsk(members []view.Member, self view.SiloID) []string {
	var voters, others []string
	for _, m := range members {
		switch {
		case m.ID == self:
		case m.Voter:
			voters = append(voters, string(m.ID))
		case m.Alive() && len(others) < AskedAtOnce:
			others = append(others, string(m.ID))
		}
	}

	return append(voters, others...)
}

// announceMarker sends a marker to the voters. If err shows that the marker could not be saved, it logs a warning instead.
func (s *Self) announceMarker(run consensus.Run, err error) {
	if err != nil {
		s.Log.Warn("cannot record this silo's progress: an old copy of its directory would not be detected", "error", err)
		return
	}

	b, _ := json.Marshal(run) // numbers and strings always encode
	for _, m := range s.Views.Current().Members {
		if m.Voter && m.Alive() && m.ID != s.ID {
			// If this marker is lost, the next one makes up for it.
			_ = s.Node.NotifyPeer(actor.Peer{Addr: m.Addr, Silo: true, Store: string(m.ID)}, link.ServiceRun, b)
		}
	}
}

// Advanced is the handler of link.ServiceRun.
func (s *Self) Advanced(from actor.Peer, payload []byte) {
	var run consensus.Run
	if err := json.Unmarshal(payload, &run); err != nil || !from.Silo || from.Store != run.Store {
		return
	}

	if err := s.Store.Meet(run); err != nil {
		s.Log.Warn("received a message from a silo that should have stopped", "error", err)
	}
}
