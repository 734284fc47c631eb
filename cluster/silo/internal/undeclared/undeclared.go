package undeclared

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Replicas cannot compare a variable whose type they do not have. So whenever the set of silos that store variables changes, each
// silo offers its fragments (stored states and deltas) of undeclared variables to the replicas of those variables, by sending
// their hashes, and sends the fragments that are missing there. The data then outlives the silos that stored it when its
// declaration was removed. A receiver that declares the kind joins the fragments.

// A request to link.ServiceUndeclared is one of these bytes, followed by variable records in the format of a backup.
const (
	offerFragments = 1 // each record has the hash of a fragment; the answer has a byte for each, which is 1 if it is wanted
	storeFragments = 2 // each record has a fragment; the answer comes when all are durable
)

const (
	// maxOfferBytes is how many bytes of fragments are offered at a time, unless a single fragment is larger.
	maxOfferBytes = 1 << 20
	// offerTimeout bounds one offer and its transfer.
	offerTimeout = time.Minute
	// minBackoff and maxBackoff bound the exponential backoff between attempts.
	minBackoff, maxBackoff = 250 * time.Millisecond, 30 * time.Second
)

// Config holds the dependencies of [Offers].
type Config struct {
	Self      *identity.Self
	Life      *lifetime.Life
	Health    *health.Health
	Kinds     map[string]wire.Kind
	Ledger    *commit.Ledger // ledger 0
	Variables *variablehost.Host
}

// Offers copies undeclared variables to their replicas. It remembers which silos have been offered everything.
type Offers struct {
	Config

	mu      sync.Mutex        // held while offerAll runs
	table   *view.Table       // the version of the membership for which the map "offered" is valid
	offered map[view.Run]bool // the incarnations that have been offered everything
	failing wire.Failing
}

// New returns the Offers of an incarnation. It starts nothing.
func New(c Config) *Offers {
	return &Offers{Config: c}
}

// Spread replicates undeclared variables to their current replicas, until the incarnation ends.
func (s *Offers) Spread() {
	s.Health.Watch(func(f *wire.Findings) {
		s.failing.Report(f, wire.Trouble{
			Area: wire.AreaSilo, Name: "undeclared variables", What: "they have not reached all their replicas",
			Next: "Keep this silo's directory until they have, and see whether the silos reach each other",
		})
	})

	viewChanged := make(chan struct{}, 1) // capacity 1: only the newest membership matters
	defer s.Self.Views.Subscribe(func(*view.Table) { lifetime.Signal(viewChanged) })()

	for {
		s.OfferUntilDone(s.Life.Context())
		select {
		case <-viewChanged:
		case <-s.Life.Done():
			return
		}
	}
}

// OfferUntilDone returns when the live replicas of all undeclared variables have this silo's fragments, or when ctx ends.
func (s *Offers) OfferUntilDone(ctx context.Context) {
	for delay := minBackoff; ; delay = backoff.Next(delay, maxBackoff) {
		err := s.offerAll(ctx)
		s.failing.Note(err)
		if err == nil || ctx.Err() != nil {
			return
		}
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

// offerAll offers all fragments to each silo that has not been offered them yet.
func (s *Offers) offerAll(ctx context.Context) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	t := s.Self.Views.Current()
	// If the silos that store variables have changed, a variable may have other replicas, so each silo is offered everything
	// again.
	if s.table == nil || !t.SameKeepers(s.table) {
		s.table = t
		s.offered = map[view.Run]bool{}
	}

	for _, m := range t.Keepers() { // the members that store variables
		if m.ID == s.Self.ID || m.State != view.Active || s.offered[m.Run] {
			continue
		}

		if offerErr := s.offerTo(ctx, t, m.ID); offerErr != nil {
			err = errors.Join(err, fmt.Errorf("silo %s: %w", m.Addr, offerErr))
			continue
		}

		s.offered[m.Run] = true
	}

	return err
}

// offerTo sends a silo the fragments of the variables that it is a replica of.
func (s *Offers) offerTo(ctx context.Context, t *view.Table, dest view.SiloID) error {
	var batch []backup.Record
	var firstErr error // one failed batch does not stop the remaining batches
	size := 0
	err := s.Variables.Undeclared(func(id wire.ID, fragment []byte) error {
		if !t.IsReplica(id, view.DefaultReplicas, dest) {
			return ctx.Err()
		}

		batch = append(batch, backup.Record{ID: id, State: bytes.Clone(fragment)})
		size += len(id.Kind()) + len(id.Key()) + len(fragment)
		if size >= maxOfferBytes {
			if err := s.offer(ctx, dest, batch); firstErr == nil {
				firstErr = err
			} else if err != nil { // a second failure means that the silo is unreachable
				return err
			}

			batch = batch[:0]
			size = 0
		}

		return nil
	})
	if err == nil && len(batch) > 0 {
		err = s.offer(ctx, dest, batch)
	}

	return errors.Join(firstErr, err)
}

// offer sends the hashes of a batch of fragments to dest, and then the fragments that dest wants.
func (s *Offers) offer(ctx context.Context, dest view.SiloID, batch []backup.Record) error {
	ctx, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()

	peers := s.Self.Peers.With(link.ServiceUndeclared)
	request := []byte{offerFragments}
	for _, r := range batch {
		request = backup.AppendRecord(request, r.ID, binary.BigEndian.AppendUint64(nil, variablehost.PieceHash(r.State)))
	}

	wanted, err := peers.Request(ctx, dest, request)
	if err != nil {
		return err
	}
	if len(wanted) != len(batch) {
		return fmt.Errorf("its answer covers %d fragments of %d", len(wanted), len(batch))
	}

	request = []byte{storeFragments}
	for i, r := range batch {
		if wanted[i] == 1 {
			request = backup.AppendRecord(request, r.ID, r.State)
		}
	}

	if len(request) > 1 {
		_, err = peers.Request(ctx, dest, request)
	}

	return err
}

// Serve is the handler of link.ServiceUndeclared. Variables.Load stores a fragment, and Variables.Loaded waits until all are
// durable. The fragments of one variable are adjacent in an offer, so the hashes of the local fragments are read only once per
// variable.
func (s *Offers) Serve(ctx context.Context, request []byte) (wanted []byte, err error) {
	if len(request) == 0 || request[0] != offerFragments && request[0] != storeFragments {
		return nil, errors.New("this silo does not know that request about undeclared variables")
	}

	var last wire.ID
	var localHashes map[uint64]bool
	for records := bufio.NewReader(bytes.NewReader(request[1:])); ; {
		r, err := backup.ReadRecord(records)
		switch {
		case errors.Is(err, io.EOF) && request[0] == storeFragments:
			return nil, s.Variables.Loaded(ctx)
		case errors.Is(err, io.EOF):
			return wanted, nil
		case err != nil:
		case request[0] == storeFragments:
			err = s.Variables.Load(r.ID, r.State)
		case len(r.State) != 8:
			err = fmt.Errorf("the hash of a fragment has %d bytes", len(r.State))
		default:
			if r.ID != last {
				last = r.ID
				localHashes, err = s.Variables.Pieces(r.ID) // the hashes of the variable's stored fragments
			}

			wanted = append(wanted, 1)
			if localHashes[binary.BigEndian.Uint64(r.State)] {
				wanted[len(wanted)-1] = 0
			}
		}

		if err != nil {
			return nil, err
		}
	}
}

// KeepOwed stores the changes of undeclared variables that a ledger snapshot still keeps for silos that have not confirmed them
// (owed changes, in the API), because the ledger soon forgets them. The FSM of ledger 0 calls it after restoring a snapshot.
func (s *Offers) KeepOwed() error {
	stored := false
	err := s.Ledger.EachOwed(0, func(d commit.Delta) error {
		if s.Kinds[d.Variable.Kind()].Variable() != nil {
			return nil
		}

		stored = true

		return s.Variables.Load(d.Variable, d.Bytes)
	})
	if err != nil || !stored {
		return err
	}

	return s.Variables.Loaded(s.Life.Context())
}
