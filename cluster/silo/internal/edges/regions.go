package edges

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/grains/variable"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file sends revocations and rechecks to linked regions. Each is an element of the global variable builtin.Revocations, so
// it arrives after the writes that came before it. A recheck authorizes the sessions that read a variable again. Tickets and
// grants are the credentials by which peers and friends trust each other.
//
//   - While that variable cannot be written, revocations wait in a record of ledger 0. The leader sends them later.
//   - Each silo ends its own sessions while it applies the delta, before its variables get any later write. It ends all of its
//     sessions if it gets states in place of the deltas: from another region, or in a snapshot of its own ledger.
//   - Each silo also relays the revocations to the other silos, whose ledgers may be behind: see relay.go.
//   - Tickets and grants are stored, so the leader ends them. It reads the variable, and stores in a record which revocations it
//     has processed.
//
// The variable and both records keep only the latest revocations, and only hashes of the names. A region that may have missed
// older revocations ends all tickets and grants.

// maxRevocations is how many revocations of one origin are kept.
const maxRevocations = 1024

var (
	revocationsID = wire.NewID(builtin.Revocations, "")
	// Both records are sequences of encoded revocations. Their keys use a kind that release 0.4 knows, because its erasures would
	// fail otherwise.
	unsentRecord = commit.StateKey{Grain: wire.NewID(ledgers.PeerKeyRecord.Grain.Kind(), "unsent revocations"), State: wire.PlaceState}
	doneRecord   = commit.StateKey{Grain: wire.NewID(ledgers.PeerKeyRecord.Grain.Kind(), "done revocations"), State: wire.PlaceState}
)

// revocation is a command for other regions: a recheck, or the end of a principal's sessions. Its fields are stored in this order
// and big-endian, so the encodings of one origin sort by time.
type revocation struct {
	Origin uint64
	Time   int64 // in nanoseconds since 1970
	// Order is the command: OrderEndSessions or OrderRecheck. Any other value ends all sessions, tickets and grants.
	Order byte
	// Kind and Key are the gateway.HashOf of the parts of an ID. A principal is a key.
	Kind, Key uint64
	Written   wire.Written      // a Bloom filter that holds the rechecked variable or view
	Subject   grant.Subject     // of the grants that end
	Epoch     [sha256.Size]byte // identifies the record of the secret from which a principal's tickets are derived
}

var revocationBytes = binary.Size(revocation{})

func (r revocation) encode() string {
	b, _ := binary.Append(nil, binary.BigEndian, r) // all fields have a fixed size
	return string(b)
}

// decodeRevocation returns the zero value, which ends all sessions, for an element that is too short.
func decodeRevocation(element string) (r revocation) {
	_, _ = binary.Decode([]byte(element), binary.BigEndian, &r)
	return r
}

func elementsOf(record []byte) (all []string) {
	for element := range slices.Chunk(record, revocationBytes) {
		all = append(all, string(element))
	}
	return all
}

func recordOf(elements []string) []byte { return []byte(strings.Join(elements, "")) }

// without returns the elements of all that are not in excluded.
func without(all, excluded []string) []string {
	excluded = slices.Sorted(slices.Values(excluded))
	return slices.DeleteFunc(slices.Clone(all), func(element string) bool {
		_, found := slices.BinarySearch(excluded, element)
		return found
	})
}

// TellRegions makes the linked regions execute an OrderEndSessions or an OrderRecheck. It requires a majority of this region's
// silos, and waits for no other region. ctx must have a deadline.
func (s *Edges) TellRegions(ctx context.Context, command byte, subject wire.ID) error {
	regions := s.Hosts.Regions
	if len(regions.Linked()) == 0 {
		return nil
	}

	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = wire.Consistency{} }) // The caller's level and token are for its own variables.
	kind, _ := wire.SplitGroup(subject.Kind())                                             // the whole view is rechecked
	r := revocation{
		Origin: uint64(regions.Actor()), Time: time.Now().UnixNano(), Order: command, Kind: gateway.HashOf(kind), Key: gateway.HashOf(subject.Key()),
		Written: wire.WrittenOf(subject), Subject: grant.OfVariable(signing.Scheme{}, subject), Epoch: sha256.Sum256([]byte(subject.Key())),
	}

	deadline, _ := ctx.Deadline()
	halfCtx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2) // leaves time to store the revocation if sending fails
	defer cancel()

	if s.sendUntilDone(halfCtx, r) == nil {
		return nil
	}

	err := s.changeRecord(ctx, unsentRecord, func(record []byte) ([]byte, error) {
		unsent := append(elementsOf(record), r.encode())
		if len(unsent) > maxRevocations { // A revocation that ends all sessions replaces the two oldest.
			unsent = slices.Replace(unsent, 0, 2, revocation{Origin: r.Origin, Time: r.Time}.encode())
		}
		return recordOf(unsent), nil
	})
	if err != nil {
		return fmt.Errorf("storing it for the other regions: %w", err)
	}

	// Later writes can overtake a revocation that waits in the record. So storing it only counts as success if the revocation
	// cannot be sent at all.
	if err := s.sendUntilDone(ctx, r); err != nil && err != errNotShared {
		// WithoutFate removes the cause's own statement of the outcome, because this error reports the outcome as unknown.
		return fmt.Errorf("the other regions may get it only after later writes (%s). Try again: %w", wire.WithoutFate(err.Error()), wire.ErrUnknown)
	}

	return nil
}

// errNotShared means that this region is not ready to share builtin.Revocations, that no other region has answered yet, or that a
// silo's build lacks the variable.
var errNotShared = errors.New("revocations cannot be sent yet")

// sendUntilDone repeats send until it succeeds or ctx ends. It returns errNotShared at once. Regions.Begin registers the variable
// as global, and ServesNow reports whether it can be written without waiting for another region.
func (s *Edges) sendUntilDone(ctx context.Context, r revocation) error {
	for {
		err := s.Hosts.Regions.Begin(ctx, builtin.Revocations)
		if err == nil && !s.Hosts.Regions.ServesNow(builtin.Revocations) {
			return errNotShared
		}

		if err == nil {
			err = s.send(ctx, []string{r.encode()})
		}

		if err == nil || !backoff.Sleep(ctx, commandRetryDelay) {
			return err
		}
	}
}

// send adds revocations to the variable, and removes the oldest revocations of this origin.
func (s *Edges) send(ctx context.Context, elements []string) error {
	place := wire.NewPlace(&s.Hosts.Engine)
	all, err := builtin.Read(ctx, place, revocationsID)
	if err != nil {
		return err
	}

	own := slices.DeleteFunc(without(all, elements), func(element string) bool { return !s.isOwn(element) })
	return builtin.Change(ctx, place, revocationsID, elements, own[:max(0, len(own)+len(elements)-maxRevocations)])
}

// isOwn reports whether this cluster has created a revocation, and has therefore already executed it.
func (s *Edges) isOwn(element string) bool {
	return decodeRevocation(element).Origin == uint64(s.Hosts.Regions.Actor())
}

// followRegions starts the background work for the revocations of linked regions. It reports whether the silo exchanges any.
func (s *Edges) followRegions() bool {
	if s.Kinds[builtin.Revocations].Variable() == nil {
		return false
	}

	s.revocationsPending.Store(true)
	s.startRelay()

	failing := new(wire.Failing)
	s.Hosts.Health.Watch(func(f *wire.Findings) {
		failing.Report(f, wire.Trouble{
			Area: trouble.AreaRegion, Name: "revocations", What: "revocations are not exchanged with the other regions",
			Next: "Finish the upgrade of all regions, or see the cause. Until then, call Revoke and Recheck in each region",
		})
	})

	s.Hosts.Life.Go(func() {
		s.Hosts.Life.Repeat(time.Second, func() { failing.Note(s.processRevocations(s.Hosts.Life.Context())) })
	})

	return true
}

// onApply is called with the deltas of each entry of ledger 0, before the variables get them. The ledger waits meanwhile.
// Stage.Whole is set while the ledger merges the complete states that another region has sent.
func (s *Edges) onApply(deltas []variablehost.Delta, snapshot bool) {
	r := s.Ledger.Region()
	var arrived []revocation // the zero value ends all sessions
	if r.IsGlobal(builtin.Revocations) && (snapshot || r.Stage.Whole && !s.mergingStates) {
		arrived = append(arrived, revocation{})
	}

	s.mergingStates = r.Stage.Whole
	for _, d := range deltas {
		if d.Variable != revocationsID {
			continue
		}

		added, err := builtin.Added(d.Bytes)
		if err != nil {
			arrived = append(arrived, revocation{})
		}

		for _, element := range slices.DeleteFunc(added, s.isOwn) {
			arrived = append(arrived, decodeRevocation(element))
		}
	}

	if len(arrived) == 0 {
		return
	}

	s.revocationsPending.Store(true)
	if !snapshot { // With a snapshot, it is this silo that was behind, so there is nothing to relay.
		s.relay(s.Ledger.Pos(), arrived)
	}

	s.executeRevocations(arrived)
}

// executeRevocations ends or rechecks the sessions on this silo that revocations from other regions affect.
func (s *Edges) executeRevocations(revocations []revocation) {
	endAll := false
	principals := map[uint64]bool{}
	rechecks := map[gateway.HashedID]wire.Written{}
	for _, r := range revocations {
		switch r.Order {
		case OrderEndSessions:
			principals[r.Key] = true
		case OrderRecheck:
			rechecks[gateway.HashedID{Kind: r.Kind, Key: r.Key}] |= r.Written
		default:
			endAll = true
		}
	}

	s.endPrincipalsByHash(principals)
	if endAll {
		s.revocableRequests.interrupt()
	}

	switch host := s.hostForCommand(); {
	case host == nil:
	case endAll:
		host.EndAllSessions()
	case len(rechecks) > 0:
		host.RecheckHashed(s.Kinds, rechecks)
	}
}

// processRevocations does the leader's periodic work: it sends the revocations that have had to wait, and ends the tickets and
// grants that other regions have revoked. It does nothing on other silos.
func (s *Edges) processRevocations(ctx context.Context) error {
	if !s.LedgerLog.IsLeader() {
		return nil
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	sendErr := s.sendUnsent(ctx)
	if !s.Hosts.Regions.Has(builtin.Revocations) || !s.revocationsPending.Swap(false) {
		return sendErr
	}

	err := s.applyRemoteRevocations(ctx)
	if err != nil {
		s.revocationsPending.Store(true)
	}

	return errors.Join(sendErr, err)
}

// sendUnsent sends the revocations that have had to wait, or returns the reason why it cannot.
func (s *Edges) sendUnsent(ctx context.Context) error {
	regions := s.Hosts.Regions
	_, record, _ := s.Ledger.Get(unsentRecord)
	if len(record) == 0 || len(regions.Linked()) == 0 {
		return nil
	}
	if err := regions.Begin(ctx, builtin.Revocations); err != nil {
		return err
	}
	if !regions.ServesNow(builtin.Revocations) {
		return regions.MayShare(builtin.Revocations)
	}

	sent := elementsOf(record)
	if err := s.send(ctx, sent); err != nil {
		return err
	}

	return s.changeRecord(ctx, unsentRecord, func(current []byte) ([]byte, error) { return recordOf(without(elementsOf(current), sent)), nil })
}

// applyRemoteRevocations ends the tickets and grants that other regions have revoked.
func (s *Edges) applyRemoteRevocations(ctx context.Context) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	if _, _, hasKey := s.Ledger.Get(ledgers.PeerKeyRecord); !hasKey && !s.HasStaff { // no ticket or grant has ever been issued
		return nil
	}

	all, err := builtin.Read(variable.WithLevel(ctx, variable.Majority), wire.NewPlace(&s.Hosts.Engine), revocationsID)
	if err != nil {
		return err
	}

	_, record, _ := s.Ledger.Get(doneRecord)
	done := elementsOf(record)
	foreign := slices.DeleteFunc(all, s.isOwn)
	if mayHaveMissed(foreign, done) {
		if err := s.endTicketsOf(ctx, revocation{}); err != nil {
			return err
		}
		return s.changeRecord(ctx, doneRecord, func([]byte) ([]byte, error) { return recordOf(foreign), nil })
	}

	for batch := range slices.Chunk(without(foreign, done), 32) {
		for _, element := range batch {
			if err := s.endTicketsOf(ctx, decodeRevocation(element)); err != nil {
				return err
			}
		}

		trimmed := without(done, foreign)
		done = append(without(done, trimmed), batch...)
		if err := s.changeRecord(ctx, doneRecord, func([]byte) ([]byte, error) { return recordOf(done), nil }); err != nil {
			return err
		}
	}

	return nil
}

// mayHaveMissed reports whether an origin may have removed revocations that were not processed here. An origin removes the oldest
// first, and only when it has maxRevocations. all is sorted.
func mayHaveMissed(all, done []string) bool {
	for i := 0; i+maxRevocations <= len(all); i++ {
		origin := decodeRevocation(all[i]).Origin
		oldest := i == 0 || decodeRevocation(all[i-1]).Origin != origin
		if oldest && decodeRevocation(all[i+maxRevocations-1]).Origin == origin && !slices.Contains(done, all[i]) {
			return true
		}
	}

	return false
}

// endTicketsOf is EndTickets or EndGrants for a revocation of another region.
func (s *Edges) endTicketsOf(ctx context.Context, r revocation) error {
	if r.Order != OrderEndSessions && r.Order != OrderRecheck {
		r = revocation{} // The zero key, subject and epoch stand for all principals.
	}

	recorded, err := s.endGrants(ctx, r.Subject)
	if err == nil && recorded {
		err = s.OrderAll(ctx, commandRenewTickets, wire.ID{})
	}

	if err != nil || r.Order == OrderRecheck {
		return err
	}
	if err := s.replaceEpoch(ctx, epochRecordOf(r.Epoch)); err != nil {
		return err
	}

	// A device that has reconnected in the meantime has the old ticket.
	return s.OrderAll(ctx, commandEndByHash, wire.NewID("", strconv.FormatUint(r.Key, 10)))
}
