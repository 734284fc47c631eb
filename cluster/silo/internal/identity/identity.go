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

// This file finds old copies of data directories. A copy lacks votes and entries that its store has acknowledged, so it must
// not take part in the logs.
//
//  1. Advance saves a new mark every two seconds, and only then tells the voters. So a power cut loses no mark that others know.
//  2. At the beginning of each connection both silos send their consensus.Run (Introduce). It names the incarnation, and the
//     newest mark that the directory had when the incarnation began.
//  3. Store.Meet compares that with the newest mark known of the store. If the directory lacked it, Meet refuses, and sends
//     the known Run as the reason.
//  4. The refused silo checks that reason (Refused). If it is true, the store is dismissed.

// identity implements actor.Identity. It introduces this silo's store on each connection, and checks the other side's.
type identity struct {
	store    *consensus.Store
	releases *releaseCheck
}

// Introduce implements actor.Identity.
func (i identity) Introduce() actor.Introduction {
	run, _ := json.Marshal(introduction{i.store.Run(), view.Format}) // numbers and texts
	return actor.Introduction{Cluster: i.store.Cluster(), Store: i.store.ID(), Run: run}
}

// Meet implements actor.Identity.
func (i identity) Meet(other actor.Introduction) (refusal []byte, err error) {
	var said introduction
	if len(other.Run) == 0 || json.Unmarshal(other.Run, &said) != nil || said.Store != other.Store {
		return nil, nil // a tool, which has no store
	}

	if other.Cluster == "" {
		i.releases.meetApplicant(said)
	} else if err := i.releases.meet(said); err != nil {
		return []byte("{}"), err // the old silo reads {} as the mark of no store, and so does not take itself for an old copy
	}

	err = i.store.Meet(said.Run)
	if old := (*consensus.OldCopy)(nil); errors.As(err, &old) {
		refusal, _ = json.Marshal(old.Known)
	}

	return refusal, err
}

// Refused implements actor.Identity.
func (i identity) Refused(refusal []byte) error {
	var known consensus.Run
	if err := json.Unmarshal(refusal, &known); err != nil {
		return err
	}
	return i.store.Outdate(known)
}

// markEvery is how old a copy of a data directory may be that others cannot tell from the newest. A silo that is paused or cut
// off tells nobody, which adds that time.
const markEvery = 2 * time.Second

// Advance makes a mark after each markEvery, and when the silo begins to serve, until ctx ends.
func (s *Self) Advance(ctx context.Context, troubles *health.Health, serving <-chan struct{}) {
	tick := time.NewTicker(markEvery)
	defer tick.Stop()

	failing := troubles.Chore("directory", "the silo cannot note how far it has come, so a copy of its directory would not be known for one",
		"See whether its disk works and has room")

	// Marks say whether the silo served when it made them. Of two copies, the one that has served later wins.
	note := s.Store.AdvanceWaiting
	begins := serving
	for {
		select {
		case <-s.Views.Lull.Tick(tick):
			backoff.Align(tick, markEvery)
		case <-begins:
			note = s.Store.Advance
			begins = nil
		case <-ctx.Done():
			return
		}

		if lifetime.IsClosed(serving) { // before that, the view may be an old one
			s.Store.SetWitnesses(witnesses(s.Views.Current().Members, s.ID))
		}

		run, err := note(time.Now())
		failing.Note(err)
		s.tellMark(run, err)
	}
}

// witnesses returns the silos that the next start asks. Voters come first, because only they are told of every mark.
func witnesses(members []view.Member, self view.SiloID) []string {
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

// tellMark tells those who vote of a mark, if it could be noted.
func (s *Self) tellMark(run consensus.Run, err error) {
	if err != nil {
		s.Log.Warn("how far this silo has come cannot be noted: a copy of its directory would not be known for one", "error", err)
		return
	}

	b, _ := json.Marshal(run) // numbers and texts
	for _, m := range s.Views.Current().Members {
		if m.Voter && m.Alive() && m.ID != s.ID {
			// One that is lost is followed by the next.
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
		s.Log.Warn("a silo speaks that should have stopped", "error", err)
	}
}
