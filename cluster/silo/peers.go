package silo

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// peerKeyRecord is where the ledger keeps the key from which the tickets of edge nodes are derived. No grain has its
// kind, and only silos may load records.
var peerKeyRecord = commit.StateKey{Grain: wire.NewID("martinelli.peers", ""), State: wire.PlaceState}

// peerPart lets edge nodes of one principal find and trust each other. Until it is called, the silo drops the signals of
// other silos, as older releases do.
func (s *run) peerPart() gateway.Part {
	p := &gateway.Peers{Cluster: s.store.Cluster(), Key: s.peerKey, Epoch: s.ticketEpoch, Refused: s.loginRefused, Relay: s.relaySignal}
	s.node.HandleNotify(link.ServiceSignals, func(from actor.Peer, b []byte) {
		if s.siloAt(from) != "" {
			p.Relayed(b)
		}
	})
	return p
}

func (s *run) relaySignal(b []byte) {
	for _, m := range s.views.Current().Living() {
		if m.ID != s.id {
			_ = s.peers.With(link.ServiceSignals).Notify(m.ID, b) // nodes try again
		}
	}
}

// peerKey returns the key, and makes it at the first need. It is written once, so any replica that has it is right.
func (s *run) peerKey(ctx context.Context) ([]byte, error) {
	if _, key, ok := s.ledger.Get(peerKeyRecord); ok {
		return key, nil
	}
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	for {
		if _, key, err := s.blocks.Load(ctx, peerKeyRecord); err != nil || len(key) > 0 {
			return key, err
		}
		key := make([]byte, 32)
		_, _ = rand.Read(key) // it never fails
		// The write has read that there is none, so the first of several wins.
		switch _, err := s.blocks.Write(ctx, []commit.Read{{Key: peerKeyRecord}}, []commit.Write{{Key: peerKeyRecord, Value: key}}); {
		case err == nil:
			return key, nil
		case !errors.Is(err, blocks.ErrStale):
			return nil, err
		}
	}
}

// epochRecord is where the ledger keeps what a principal's tickets are derived from besides the key. There is none until
// they have ended once.
func epochRecord(principal string) commit.StateKey {
	name := fmt.Sprintf("%x", sha256.Sum256([]byte(principal)))
	return commit.StateKey{Grain: wire.NewID(peerKeyRecord.Grain.Kind(), name), State: wire.PlaceState}
}

// ticketEpoch asks the leader: a replica that is behind would give out a ticket that has ended.
func (s *run) ticketEpoch(ctx context.Context, principal string) ([]byte, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	_, epoch, err := s.blocks.Load(ctx, epochRecord(principal))
	return epoch, err
}

// endTickets gives a principal other tickets, and tells its devices. The devices of a principal share their secrets, so the
// ticket of one cannot end alone.
func (s *run) endTickets(ctx context.Context, principal string) error {
	_, key, err := s.blocks.Load(ctx, peerKeyRecord)
	if err == nil && len(key) == 0 { // nobody has ever had a ticket
		return nil
	}
	for record := epochRecord(principal); err == nil; {
		var version commit.Attempt
		if version, _, err = s.blocks.Load(ctx, record); err != nil {
			break
		}
		_, err = s.blocks.Write(ctx, []commit.Read{{Key: record, Version: version}}, []commit.Write{{Key: record, Value: []byte(rand.Text())}})
		if err == nil {
			return s.orderAll(ctx, orderRenewTickets, wire.NewID("", principal))
		}
		if errors.Is(err, blocks.ErrStale) {
			err = ctx.Err()
		}
	}
	return fmt.Errorf("ending the tickets for peers: %w", err)
}

// loginRefused ends the tickets of a principal. It tries until ctx ends. It does nothing beside a silo of an earlier release,
// which would go on giving out the old ones, and part the principal's devices.
func (s *run) loginRefused(ctx context.Context, principal string) {
	if slices.ContainsFunc(s.views.Current().Living(), predatesGuests) {
		return
	}
	for pause := time.Second; ; pause = backoff.Next(pause, time.Minute) {
		try, cancel := link.Bounded(ctx)
		err := s.endTickets(try, principal)
		cancel()
		if err == nil || ctx.Err() != nil {
			return
		}
		s.log.Warn("a login was refused, and its ticket for peers has not ended yet", "principal", principal, "error", err)
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// ownRecordsDenied refuses a client's decision that writes the key or another record of the silos, whatever Config.Authorize allows.
func ownRecordsDenied(d commit.Decision) error {
	for _, w := range d.Writes {
		if w.Key.Grain.Kind() == peerKeyRecord.Grain.Kind() || isOwnRecord(w.Key) {
			return fmt.Errorf("only silos write %v: %w", w.Key.Grain, wire.ErrDenied)
		}
	}
	return nil
}
