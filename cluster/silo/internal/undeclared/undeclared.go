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
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Replicas cannot compare a variable whose type they do not have. So whenever the silos that keep variables change, each
// offers its pieces of undeclared variables to their replicas, and sends those that are missing there. The data then
// outlives the silos that had it when it was dropped. A receiver that declares the kind joins the pieces.

// A request of link.ServiceUndeclared is one of these bytes, and records of variables as a backup has them.
const (
	offerPieces = 1 // each record has the hash of a piece; the answer has a byte for each, which is 1 if it is wanted
	keepPieces  = 2 // each record has a piece; the answer comes when all are durable
)

const (
	// offerBytes is how many bytes of pieces are offered at a time, unless a single one has more.
	offerBytes = 1 << 20
	// offerTime bounds one offer and its transfer.
	offerTime = time.Minute
	// firstOfferPause and lastOfferPause bound the time between two tries.
	firstOfferPause, lastOfferPause = 250 * time.Millisecond, 30 * time.Second
)

// Config is what [Offers] depends on.
type Config struct {
	Self      *identity.Self
	Life      *lifetime.Life
	Health    *health.Health
	Kinds     map[string]wire.Kind
	Ledger    *commit.Ledger // ledger 0
	Variables *variables.Host
}

// Offers brings undeclared variables to their replicas. It remembers who has been offered everything.
type Offers struct {
	Config

	mu      sync.Mutex        // held during a pass
	keepers *view.Table       // the view whose keepers done is about
	done    map[view.Run]bool // the incarnations that have been offered everything
	failing wire.Failing
}

// New returns the Offers of an incarnation. It starts nothing.
func New(c Config) *Offers {
	return &Offers{Config: c}
}

// Spread keeps undeclared variables on their replicas, until the incarnation ends.
func (s *Offers) Spread() {
	s.Health.Watch(func(f *wire.Findings) {
		s.failing.Report(f, wire.Trouble{
			Area: wire.AreaSilo, Name: "undeclared variables", What: "they have not reached all their replicas",
			Next: "Keep this silo's directory until they have, and see whether the silos reach each other",
		})
	})

	moved := make(chan struct{}, 1) // one: the newest view counts
	defer s.Self.Views.Subscribe(func(*view.Table) { lifetime.Signal(moved) })()

	for {
		s.OfferUntilDone(s.Life.Context())
		select {
		case <-moved:
		case <-s.Life.Done():
			return
		}
	}
}

// OfferUntilDone returns when the living replicas of all undeclared variables have what is here, or when ctx ends.
func (s *Offers) OfferUntilDone(ctx context.Context) {
	for pause := firstOfferPause; ; pause = backoff.Next(pause, lastOfferPause) {
		err := s.offerAll(ctx)
		s.failing.Note(err)
		if err == nil || ctx.Err() != nil {
			return
		}
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// offerAll makes one pass for the silos that have not had one.
func (s *Offers) offerAll(ctx context.Context) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	t := s.Self.Views.Current()
	// With other keepers a variable may have other replicas, so each silo is offered everything again.
	if s.keepers == nil || !t.SameKeepers(s.keepers) {
		s.keepers = t
		s.done = map[view.Run]bool{}
	}

	for _, m := range t.Keepers() {
		if m.ID == s.Self.ID || m.State != view.Active || s.done[m.Run] {
			continue
		}

		if failed := s.offerTo(ctx, t, m.ID); failed != nil {
			err = errors.Join(err, fmt.Errorf("silo %s: %w", m.Addr, failed))
			continue
		}

		s.done[m.Run] = true
	}

	return err
}

// offerTo brings a silo the pieces of the variables that it is a replica of.
func (s *Offers) offerTo(ctx context.Context, t *view.Table, to view.SiloID) error {
	var batch []backup.Record
	var failed error // a batch that does not arrive keeps no other back
	size := 0
	err := s.Variables.Undeclared(func(id wire.ID, piece []byte) error {
		if !t.IsReplica(id, view.DefaultReplicas, to) {
			return ctx.Err()
		}

		batch = append(batch, backup.Record{ID: id, State: bytes.Clone(piece)})
		size += len(id.Kind()) + len(id.Key()) + len(piece)
		if size >= offerBytes {
			if err := s.offer(ctx, to, batch); failed == nil {
				failed = err
			} else if err != nil { // the silo is out of reach
				return err
			}

			batch = batch[:0]
			size = 0
		}

		return nil
	})
	if err == nil && len(batch) > 0 {
		err = s.offer(ctx, to, batch)
	}

	return errors.Join(failed, err)
}

func (s *Offers) offer(ctx context.Context, to view.SiloID, batch []backup.Record) error {
	ctx, cancel := context.WithTimeout(ctx, offerTime)
	defer cancel()

	peers := s.Self.Peers.With(link.ServiceUndeclared)
	request := []byte{offerPieces}
	for _, r := range batch {
		request = backup.AppendRecord(request, r.ID, binary.BigEndian.AppendUint64(nil, variables.PieceHash(r.State)))
	}

	wanted, err := peers.Request(ctx, to, request)
	if err != nil {
		return err
	}
	if len(wanted) != len(batch) {
		return fmt.Errorf("its answer is about %d pieces of %d", len(wanted), len(batch))
	}

	request = []byte{keepPieces}
	for i, r := range batch {
		if wanted[i] == 1 {
			request = backup.AppendRecord(request, r.ID, r.State)
		}
	}

	if len(request) > 1 {
		_, err = peers.Request(ctx, to, request)
	}

	return err
}

// Serve is the handler of link.ServiceUndeclared. Variables.Load stores a piece, and Loaded waits until all are durable. The
// pieces of one variable are adjacent in an offer, so the hashes of those that are here are read once for each variable.
func (s *Offers) Serve(ctx context.Context, request []byte) (wanted []byte, err error) {
	if len(request) == 0 || request[0] != offerPieces && request[0] != keepPieces {
		return nil, errors.New("this silo does not know that request about undeclared variables")
	}

	var last wire.ID
	var has map[uint64]bool
	for records := bufio.NewReader(bytes.NewReader(request[1:])); ; {
		r, err := backup.ReadRecord(records)
		switch {
		case errors.Is(err, io.EOF) && request[0] == keepPieces:
			return nil, s.Variables.Loaded(ctx)
		case errors.Is(err, io.EOF):
			return wanted, nil
		case err != nil:
		case request[0] == keepPieces:
			err = s.Variables.Load(r.ID, r.State)
		case len(r.State) != 8:
			err = fmt.Errorf("the hash of a piece has %d bytes", len(r.State))
		default:
			if r.ID != last {
				last = r.ID
				has, err = s.Variables.Pieces(r.ID)
			}

			wanted = append(wanted, 1)
			if has[binary.BigEndian.Uint64(r.State)] {
				wanted[len(wanted)-1] = 0
			}
		}

		if err != nil {
			return nil, err
		}
	}
}

// KeepOwed stores what a snapshot of the ledger still owes to undeclared variables. The ledger forgets it soon. The FSM of
// ledger 0 calls it after it has restored a snapshot.
func (s *Offers) KeepOwed() error {
	kept := false
	err := s.Ledger.EachOwed(0, func(d commit.Delta) error {
		if s.Kinds[d.Variable.Kind()].Variable() != nil {
			return nil
		}

		kept = true

		return s.Variables.Load(d.Variable, d.Bytes)
	})
	if err != nil || !kept {
		return err
	}

	return s.Variables.Loaded(s.Life.Context())
}
