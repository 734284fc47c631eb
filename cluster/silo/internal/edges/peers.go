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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file serves the peers of a principal. It relays their signaling messages between silos, and stores the secrets from which
// their tickets are derived. A ticket is the credential by which the devices of one principal trust each other. The secrets are
// the cluster's key, and a ticket epoch for each principal: a random value that is replaced to invalidate the tickets. All of
// these are records of ledger 0.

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
			_ = s.Self.Peers.With(link.ServiceSignals).Notify(m.ID, b) // if the signal is lost, the edge nodes retry
		}
	}
}

// PeerKey returns the cluster's key for tickets, and creates the key on first use. The key is written once, so any replica that
// has it is up to date.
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

		// The write is conditional on there being no key yet, so the first of several concurrent writes wins.
		switch _, err := s.Hosts.Blocks.Write(ctx, []commit.Read{{Key: ledgers.PeerKeyRecord}}, []commit.Write{{Key: ledgers.PeerKeyRecord, Value: key}}); {
		case err == nil:
			return key, nil
		case !errors.Is(err, txnhost.ErrStale):
			return nil, err
		}
	}
}

// epochRecord returns the key under which the ledger stores a principal's ticket epoch, from which the principal's tickets are
// derived together with the peer key. There is no such record until those tickets have been invalidated once.
func epochRecord(principal string) commit.StateKey {
	return epochRecordOf(sha256.Sum256([]byte(principal)))
}

func epochRecordOf(hash [sha256.Size]byte) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(ledgers.PeerKeyRecord.Grain.Kind(), fmt.Sprintf("%x", hash)), State: wire.PlaceState}
}

// ticketEpoch returns the ticket epoch of a principal. It asks the leader: a replica that is behind would issue a ticket that has
// been invalidated.
func (s *Edges) ticketEpoch(ctx context.Context, principal string) ([]byte, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	_, epoch, err := s.Hosts.Blocks.Load(ctx, epochRecord(principal))
	if err != nil || s.Kinds[builtin.Revocations].Variable() == nil {
		return epoch, err
	}

	_, common, err := s.Hosts.Blocks.Load(ctx, epochRecordOf(revocation{}.Epoch)) // This epoch changes when all tickets are invalidated.
	return slices.Concat(epoch, common), err
}

// EndTickets replaces a principal's tickets, and notifies its devices. The devices of a principal share their secrets, so the
// ticket of one device cannot be invalidated by itself. The principal's certificates, its grants for friends and its signed file
// URLs end too.
func (s *Edges) EndTickets(ctx context.Context, principal string) error {
	_, key, err := s.Hosts.Blocks.Load(ctx, ledgers.PeerKeyRecord)
	if err == nil && len(key) == 0 && !s.HasStaff { // no ticket or signed URL has ever been issued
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

	return s.OrderAll(ctx, commandRenewTickets, wire.NewID("", principal))
}

// replaceEpoch writes a random epoch.
func (s *Edges) replaceEpoch(ctx context.Context, record commit.StateKey) error {
	return s.changeRecord(ctx, record, func(previous []byte) ([]byte, error) { return nextEpoch(previous), ctx.Err() })
}

// loginRefused ends the tickets of a principal. It retries until ctx ends.
func (s *Edges) loginRefused(ctx context.Context, principal string) {
	for delay := time.Second; ; delay = backoff.Next(delay, time.Minute) {
		attemptCtx, cancel := link.Bounded(ctx)
		err := s.EndTickets(attemptCtx, principal)
		cancel()

		if err == nil || ctx.Err() != nil {
			return
		}

		s.Self.Log.Warn("a login was refused, and its ticket for peers has not ended yet", "principal", principal, "error", err)
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}
