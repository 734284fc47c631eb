package silo

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/backup"
	history "github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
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

// offers remembers who has been offered everything.
type offers struct {
	mu      sync.Mutex // held during a pass
	keepers *view.Table
	done    map[view.Run]bool // among those keepers
	failing wire.Failing
}

// spreadUndeclared keeps undeclared variables on their replicas, until the run ends.
func (s *run) spreadUndeclared() {
	s.health.Watch(func(f *wire.Findings) {
		s.offers.failing.Report(f, wire.Trouble{
			Area: wire.AreaSilo, Name: "undeclared variables", What: "they have not reached all their replicas",
			Next: "Keep this silo's directory until they have, and see whether the silos reach each other",
		})
	})
	moved := make(chan struct{}, 1) // one: the newest view counts
	defer s.views.Subscribe(func(*view.Table) { signal(moved) })()
	for {
		s.offerUntilDone(s.life)
		select {
		case <-moved:
		case <-s.life.Done():
			return
		}
	}
}

// signal wakes who waits on a channel with room for one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// offerUntilDone returns when the living replicas of all undeclared variables have what is here, or when ctx ends.
func (s *run) offerUntilDone(ctx context.Context) {
	for pause := firstOfferPause; ; pause = backoff.Next(pause, lastOfferPause) {
		err := s.offerAll(ctx)
		if s.offers.failing.Note(err); err == nil || ctx.Err() != nil {
			return
		}
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// offerAll makes one pass for the silos that have not had one.
func (s *run) offerAll(ctx context.Context) (err error) {
	o := &s.offers
	o.mu.Lock()
	defer o.mu.Unlock()
	t := s.views.Current()
	if o.keepers == nil || !t.SameKeepers(o.keepers) {
		o.keepers, o.done = t, map[view.Run]bool{}
	}
	for _, m := range t.Keepers() {
		if m.ID == s.id || m.State != view.Active || o.done[m.Run] || !slices.Contains(m.Versions, history.Shown) {
			continue
		}
		if failed := s.offerTo(ctx, t, m.ID); failed != nil {
			err = errors.Join(err, fmt.Errorf("silo %s: %w", m.Addr, failed))
			continue
		}
		o.done[m.Run] = true
	}
	return err
}

// offerTo brings a silo the pieces of the variables that it is a replica of.
func (s *run) offerTo(ctx context.Context, t *view.Table, to view.SiloID) error {
	var batch []backup.Record
	var failed error // a batch that does not arrive keeps no other back
	size := 0
	err := s.variables.Undeclared(func(id wire.ID, piece []byte) error {
		if !t.IsReplica(id, view.DefaultReplicas, to) {
			return ctx.Err()
		}
		batch = append(batch, backup.Record{ID: id, State: bytes.Clone(piece)})
		if size += len(id.Kind()) + len(id.Key()) + len(piece); size >= offerBytes {
			if err := s.offer(ctx, to, batch); failed == nil {
				failed = err
			} else if err != nil { // the silo is out of reach
				return err
			}
			batch, size = batch[:0], 0
		}
		return nil
	})
	if err == nil && len(batch) > 0 {
		err = s.offer(ctx, to, batch)
	}
	return errors.Join(failed, err)
}

func (s *run) offer(ctx context.Context, to view.SiloID, batch []backup.Record) error {
	ctx, cancel := context.WithTimeout(ctx, offerTime)
	defer cancel()
	peers, request := s.peers.With(link.ServiceUndeclared), []byte{offerPieces}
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

// serveUndeclared is the handler of link.ServiceUndeclared.
func (s *run) serveUndeclared(ctx context.Context, request []byte) (wanted []byte, err error) {
	if len(request) == 0 || request[0] != offerPieces && request[0] != keepPieces {
		return nil, errors.New("this silo does not know that request about undeclared variables")
	}
	var last wire.ID
	var has map[uint64]bool
	for records := bufio.NewReader(bytes.NewReader(request[1:])); ; {
		r, err := backup.ReadRecord(records)
		switch {
		case errors.Is(err, io.EOF) && request[0] == keepPieces:
			return nil, s.variables.Loaded(ctx)
		case errors.Is(err, io.EOF):
			return wanted, nil
		case err != nil:
		case request[0] == keepPieces:
			err = s.variables.Load(r.ID, r.State)
		case len(r.State) != 8:
			err = fmt.Errorf("the hash of a piece has %d bytes", len(r.State))
		default:
			if r.ID != last {
				last = r.ID
				has, err = s.variables.Pieces(r.ID)
			}
			if wanted = append(wanted, 1); has[binary.BigEndian.Uint64(r.State)] {
				wanted[len(wanted)-1] = 0
			}
		}
		if err != nil {
			return nil, err
		}
	}
}

// keepOwed stores what a snapshot of the ledger still owes to undeclared variables. The ledger forgets it soon.
func (s *run) keepOwed() error {
	kept := false
	for _, d := range s.ledger.Outbox(0) {
		if s.kinds[d.Variable.Kind()].Variable() == nil {
			if err := s.variables.Load(d.Variable, d.Bytes); err != nil {
				return err
			}
			kept = true
		}
	}
	if !kept {
		return nil
	}
	return s.variables.Loaded(s.life)
}

// closeLedger takes a snapshot if this run has applied changes of variables. Only a build that declares a variable can
// apply such an entry again, and the next build may have dropped it.
func (s *run) closeLedger(ctx context.Context) error {
	if !s.changedVariables.Load() || ctx.Err() != nil {
		return nil
	}
	taken := make(chan error, 1) // one: nobody may wait for it
	go func() { taken <- s.group.Snapshot() }()
	select {
	case err := <-taken:
		if err != nil { // the log has everything, and a build that cannot apply it says so
			s.log.Debug("no snapshot of the ledger was taken at the stop", "error", err)
		}
	case <-ctx.Done():
	}
	return nil
}
