package edges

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
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file serves the peers of a principal: it relays their signals between silos, and keeps what their tickets are derived
// from. That is the cluster's key and an epoch for each principal, all records of ledger 0.

// PeerPart lets edge nodes of one principal find and trust each other. Until it is called, the silo drops the signals of
// other silos, as older releases do.
func (s *Edges) PeerPart() gateway.Part {
	p := &gateway.Peers{Cluster: s.Self.Store.Cluster(), Key: s.PeerKey, Epoch: s.ticketEpoch, Refused: s.loginRefused, Relay: s.RelaySignal}
	s.Self.Node.HandleNotify(link.ServiceSignals, func(from actor.Peer, b []byte) {
		if s.Self.SiloAt(from) != "" {
			p.Relayed(b)
		}
	})

	return p
}

// RelaySignal passes a signal between peers on to the other silos.
func (s *Edges) RelaySignal(b []byte) {
	for _, m := range s.Self.Views.Current().Living() {
		if m.ID != s.Self.ID {
			_ = s.Self.Peers.With(link.ServiceSignals).Notify(m.ID, b) // nodes try again
		}
	}
}

// PeerKey returns the cluster's key for tickets, and makes it at the first need. It is written once, so any replica that has
// it is right.
func (s *Edges) PeerKey(ctx context.Context) ([]byte, error) {
	if _, key, ok := s.Ledger.Get(ledgers.PeerKeyRecord); ok {
		return key, nil
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	for {
		if _, key, err := s.Hosts.Blocks.Load(ctx, ledgers.PeerKeyRecord); err != nil || len(key) > 0 {
			return key, err
		}

		key := make([]byte, 32)
		_, _ = rand.Read(key) // it never fails

		// The write has read that there is none, so the first of several wins.
		switch _, err := s.Hosts.Blocks.Write(ctx, []commit.Read{{Key: ledgers.PeerKeyRecord}}, []commit.Write{{Key: ledgers.PeerKeyRecord, Value: key}}); {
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
	return epochRecordOf(sha256.Sum256([]byte(principal)))
}

func epochRecordOf(hash [sha256.Size]byte) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(ledgers.PeerKeyRecord.Grain.Kind(), fmt.Sprintf("%x", hash)), State: wire.PlaceState}
}

// ticketEpoch returns the epoch of a principal. It asks the leader: a replica that is behind would give out a ticket that
// has ended.
func (s *Edges) ticketEpoch(ctx context.Context, principal string) ([]byte, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	_, epoch, err := s.Hosts.Blocks.Load(ctx, epochRecord(principal))
	if err != nil || s.Kinds[builtin.Revocations].Variable() == nil {
		return epoch, err
	}

	_, common, err := s.Hosts.Blocks.Load(ctx, epochRecordOf(revocation{}.Epoch)) // It changes when all tickets end.
	return slices.Concat(epoch, common), err
}

// EndTickets gives a principal other tickets, and tells its devices. The devices of a principal share their secrets, so the
// ticket of one cannot end alone. Its certificates and grants for friends end too, and so do its addresses of files.
func (s *Edges) EndTickets(ctx context.Context, principal string) error {
	_, key, err := s.Hosts.Blocks.Load(ctx, ledgers.PeerKeyRecord)
	if err == nil && len(key) == 0 && !s.HasStaff { // nobody has ever had a ticket or an address
		return nil
	}

	if err == nil {
		_, err = s.endGrants(ctx, grant.OfPrincipal(signing.Scheme{}, principal))
	}
	if err == nil {
		err = s.replaceEpoch(ctx, epochRecord(principal))
	}

	if err != nil {
		return fmt.Errorf("ending the tickets for peers: %w", err)
	}

	return s.OrderAll(ctx, orderRenewTickets, wire.NewID("", principal))
}

// replaceEpoch writes a random epoch.
func (s *Edges) replaceEpoch(ctx context.Context, record commit.StateKey) error {
	return s.changeRecord(ctx, record, func(previous []byte) ([]byte, error) { return nextEpoch(previous), ctx.Err() })
}

// loginRefused ends the tickets of a principal. It tries until ctx ends.
func (s *Edges) loginRefused(ctx context.Context, principal string) {
	for pause := time.Second; ; pause = backoff.Next(pause, time.Minute) {
		try, cancel := link.Bounded(ctx)
		err := s.EndTickets(try, principal)
		cancel()

		if err == nil || ctx.Err() != nil {
			return
		}

		s.Self.Log.Warn("a login was refused, and its ticket for peers has not ended yet", "principal", principal, "error", err)
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}
