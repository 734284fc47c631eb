package silo

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// viewFSM is what the group of views replicates: who is a member, who holds what, and who has a lease.
type viewFSM struct{ membership *membership }

// Apply implements consensus.FSM.
func (f viewFSM) Apply(_ uint64, entry []byte) []byte {
	result, err := f.membership.apply(entry)
	if err != nil {
		return []byte(err.Error())
	}
	return result
}

// Snapshot implements consensus.FSM.
func (f viewFSM) Snapshot() (consensus.Capture, error) {
	return consensus.Bytes(withHash(f.membership.snapshot())), nil
}

// withHash is a snapshot of the views as it is kept: a part of one may look like another.
func withHash(b []byte) []byte { return binary.BigEndian.AppendUint64(b, xxh3.Hash(b)) }

// Restore implements consensus.FSM.
func (f viewFSM) Restore(r io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(r, maxViews))
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	end := len(b) - 8
	if end < 0 || binary.BigEndian.Uint64(b[end:]) != xxh3.Hash(b[:end]) {
		return fmt.Errorf("snapshot of the membership: its %d bytes are not what was written, or more than %d", len(b), maxViews)
	}
	if err := f.membership.restore(bytes.NewReader(b[:end])); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	return nil
}

// maxViews bounds a snapshot of the views.
const maxViews = 64 << 20

// fsm is what the group of the ledger replicates.
type fsm struct {
	ledger  *commit.Ledger
	apply   func(pos uint64, deltas []variables.Delta) error // what blocks did to variables at a position
	applied func(pos uint64)                                 // all up to there was given to apply
	failed  func(error)
	// Only ledger 0 has these three.
	fits     func() error // says why this build must not apply what follows
	halt     func(error)  // is told that
	restored func() error // runs after a snapshot was restored

	halted error // what follows requires another build
	// stopped says the same to other goroutines. The position goes on, and the ledger does not.
	stopped atomic.Bool
	gate    gate
	deltas  []variables.Delta // memory for drain; apply does not keep the list

	drained atomic.Uint64 // up to here, what blocks did to variables is with the replicas here
}

// Apply implements consensus.FSM.
func (f *fsm) Apply(pos uint64, entry []byte) []byte {
	f.gate.pass(pos)
	defer f.gate.passed()
	if f.halted != nil {
		return nil
	}
	result := f.ledger.Apply(pos, entry)
	if f.halts() {
		return nil
	}
	f.drain()
	return result
}

// halts says whether what the ledger has just applied requires another build, and ends the silo then.
func (f *fsm) halts() bool {
	if err := f.ledger.Halted(); err != nil {
		f.halted = fmt.Errorf("the silo cannot go on with this build: %w", err)
		if unknown, _ := errors.AsType[*commit.Unknown](err); unknown != nil && unknown.Variable != "" {
			f.halted = fmt.Errorf("%w. To drop the variable, stop that silo with SIGTERM when nothing changes the variable any more, and then start this build", f.halted)
		}
	} else if f.fits != nil {
		f.halted = f.fits()
	}
	switch f.stopped.Store(f.halted != nil); {
	case f.halted == nil:
		return false
	case f.halt != nil:
		f.halt(f.halted)
	default:
		f.failed(f.halted)
	}
	return true
}

// drain hands what blocks did to variables to the replicas here.
func (f *fsm) drain() {
	deltas := f.deltas[:0]
	f.ledger.Drain(func(d commit.Delta) {
		deltas = append(deltas, variables.Delta{Variable: d.Variable, Bytes: d.Bytes})
	})
	pos := f.ledger.Pos()
	if len(deltas) > 0 {
		if err := f.apply(pos, deltas); err != nil {
			f.failed(fmt.Errorf("applying what an atomic block did to variables: %w", err))
			return
		}
	}
	if clear(deltas); cap(deltas) <= 1<<12 {
		f.deltas = deltas
	}
	f.drained.Store(pos)
	f.applied(pos)
}

// Snapshot implements consensus.FSM.
func (f *fsm) Snapshot() (consensus.Capture, error) {
	if f.halted != nil {
		return nil, f.halted
	}
	return f.ledger.Snapshot(), nil
}

// Restore implements consensus.FSM.
func (f *fsm) Restore(r io.Reader) error {
	if err := f.ledger.Restore(r); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if f.halted != nil || f.halts() {
		return nil
	}
	if f.restored != nil {
		if err := f.restored(); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
	}
	f.drain()
	return nil
}

// confirmLogged tells the log up to where the variables here are durable, so that it need not keep what
// blocks did to them.
func (s *run) confirmLogged() {
	tick := time.NewTicker(tuning.Get().ConfirmTime)
	defer tick.Stop()
	failing := s.health.chore("ledger", "the silo cannot confirm what it has stored, so the ledger keeps all changes of variables and grows",
		"See whether the ledger has a leader, and whether this silo's disk works")
	var confirmed uint64
	for {
		s.views.Lull.Await(s.done)
		select {
		case <-s.done:
			return
		case <-tick.C:
		}
		// Not the ledger's own position: what it has applied may still be on its way to the replicas.
		at := s.fsm.drained.Load()
		if known := slices.Contains(s.ledger.Silos(), string(s.id)); at == 0 || known && (at == confirmed || !s.ledger.Owes(confirmed)) {
			failing.Note(nil)
			continue
		}
		ctx, cancel := context.WithTimeout(s.life, 5*time.Second)
		err := s.confirm(ctx, at)
		if failing.Note(err); err == nil {
			confirmed = at
		}
		cancel()
	}
}

// confirm tells the log that what is up to there is durable here.
func (s *run) confirm(ctx context.Context, at uint64) error {
	if err := s.variables.Durable(ctx); err != nil {
		return err
	}
	_, err := s.blocks.Leader.Do(ctx, &link.LeaderRequest{
		Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Logged{Silo: string(s.id), Pos: at}),
	})
	return err
}

// confirmFirst has the ledger keep for this store, too, what it has not logged, before variables are kept here.
// An answer that is lost is no matter: it is told again.
func (s *run) confirmFirst(ctx context.Context) error {
	for !slices.Contains(s.ledger.Silos(), string(s.id)) {
		err := s.confirm(ctx, s.fsm.drained.Load())
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("silo: registering with the ledger: %w", err)
		}
		backoff.Sleep(ctx, joinPause)
	}
	return nil
}
