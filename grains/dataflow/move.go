package dataflow

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A move is a process, declared by Move or MoveEach, that transfers the changes of an old variable to a new variable of
// another type. It keeps a copy of the part of the old variable that has been transferred, that is, converted and written to the
// new variable. Each run reads what the copy lacks, and transfers it in steps. Move has one long run that waits for changes
// (runContinuously), and MoveEach has a run for each change of a key (runOnce). move_progress.go has the steps and their stored
// record, and variable.Carrier converts a delta into writes.
//
// progress (move_progress.go) is the state of one key. load reads it from the record, and resume finishes a step that was
// interrupted. Its Copy is the state that has been transferred. readMissing reads the old variable, and returns the rest in
// chunks. transfer turns each chunk into one step. Each step is recorded together with its writes, so any silo can continue from
// the record.

// Move declares a process that moves a variable to a variable of another type. It transfers the current contents and all
// later writes, including removals. convert receives each element as graphs see it: an element of a set, a flow.Entry of a map,
// or the value of a register or a counter. It must be pure, and must stay the same for as long as the move is declared.
//
//	var move = dataflow.Move("notes-to-tasks", Notes, Tasks, func(note string) flow.Entry[string, Task] {
//		return flow.Entry[string, Task]{Key: note, Value: Task{Title: note}}
//	})
//
// Each change is transferred once, whichever silos die, so the application may write to the new variable meanwhile:
//
//   - A set gains and loses elements when the old variable does. What the application removes there stays removed.
//   - A counter changes by as much as the sum of the converted elements does.
//   - In a map or a register the later write wins, in whichever variable it was made. If the old variable is of a type without
//     timestamps, the application's write wins. In a map with variable.MergeFields, only Set and Remove count as such writes: a
//     map entry that is transferred again replaces the earlier one with all its updates.
//
// A move needs a majority of the silos. It may wait until all of them declare the new variable. It keeps a copy of the old
// variable and of its converted elements, and costs O(change). Its progress belongs to the pair of variables, so declare one
// move for a pair. [Unmoved] reports when the old variable can be dropped.
//
// The old variable is a Set, RWSet, GSet, Map, Register, Counter or GCounter, or the keys of an ORMap. The new one is a Set,
// RWSet, Map, Register, Counter or GCounter. A set gains an element when the first old element converts to it, and loses it when
// the last such element is removed. A map or a register is written with the time of the old write, and a register is never
// cleared. The move fails if it would shrink a GCounter. After a restart, a move continues from its copy.
func Move[F variable.MoveSource[A], T variable.MoveTarget[B], A, B any](name string, from variable.Var[F], to variable.Var[T], convert func(A) B) Rule {
	m := &move{source: from.Name, dest: to.Name, newConverter: func(p variable.Place, _ string) (*variable.Carrier, error) {
		return variable.NewCarrier(p, from.On(p), to.On(p), convert)
	}}
	r := Process(name, m.runContinuously)
	r.kind.Stays = true // the run lasts until the process moves to another silo
	r.move = m

	return r
}

// MoveEach is [Move] for families: it transfers each variable to the variable with the same key. A change costs as much as
// reading its variable.
//
//	var move = dataflow.MoveEach("euros-to-cents", Euros, Cents, func(user string, n int64) int64 { return 100 * n })
func MoveEach[K comparable, F variable.MoveSource[A], T variable.MoveTarget[B], A, B any](name string,
	from variable.Family[K, F], to variable.Family[K, T], convert func(K, A) B) Rule {
	m := &move{source: from.Name, dest: to.Name, isFamily: true, newConverter: func(p variable.Place, key string) (*variable.Carrier, error) {
		k, err := from.ParseKey(key)
		if err != nil {
			return nil, err
		}
		return variable.NewCarrier(p, from.At(p, k), to.At(p, k), func(a A) B { return convert(k, a) })
	}}

	r := ForEach(name, from, func(ctx context.Context, t *Turn, _ K) error { return m.runOnce(ctx, t) })
	// Acts declares that runs have side effects, and Progress is the name under which their records are stored.
	r.kind.Acts, r.kind.Progress, r.move = true, m.recordName(), m
	return r
}

// move holds the state that Move and MoveEach have in common.
type move struct {
	source, dest string
	isFamily     bool
	newConverter func(p variable.Place, key string) (*variable.Carrier, error)
}

const (
	// maxStepBytes is the maximum number of bytes of the old variable that one step transfers.
	maxStepBytes = 32 << 10
	// movePollInterval is the time between requests to a replica that has too many watchers to let a move wait for changes.
	movePollInterval = time.Second
	// unmovedConcurrency is how many variables Unmoved compares at a time.
	unmovedConcurrency = 32
)

// runOnce transfers the silo's current copy of the variable for one key. A stale copy does no harm, because it is merged into
// what was transferred before, and so undoes nothing.
func (m *move) runOnce(ctx context.Context, t *Turn) error {
	return m.run(ctx, t, func(p *progress) error {
		missing, err := p.readMissing(ctx, t.engine)
		if err != nil {
			return err
		}
		return p.transfer(ctx, missing)
	})
}

// runContinuously transfers a single variable, and then waits for its changes and transfers each. It returns only with an
// error.
func (m *move) runContinuously(ctx context.Context, t *Turn) error {
	return m.run(ctx, t, func(p *progress) error {
		// A wire.Tail makes the read a long poll: it waits some seconds for changes after the tail's position, and puts their
		// deltas into tail.Novelties. If the replica does not know the position, as on the first read, the read returns the state
		// instead. missing is nil if the read has returned neither.
		for tail := (wire.Tail{}); ; tail.Novelties = nil {
			start := time.Now()
			missing, err := p.readMissing(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Tail = &tail }), p.engine)
			if err == nil && len(tail.Novelties) > 0 {
				missing, err = p.joinAndSplit(tail.Novelties)
			}

			if err == nil && missing != nil {
				err = p.transfer(ctx, missing)
			} else if err == nil {
				if !backoff.Sleep(ctx, movePollInterval-time.Since(start)) {
					err = ctx.Err()
				}
			}

			if err != nil {
				return err
			}
		}
	})
}

// run calls f with the progress of a key. It starts again with smaller steps if a step does not fit into a message.
func (m *move) run(ctx context.Context, t *Turn, f func(*progress) error) error {
	if m.source == m.dest {
		return fmt.Errorf("variable %s is moved to itself: declare the new variable under another name", m.source)
	}

	for stepBytes := maxStepBytes; ; stepBytes /= 4 {
		p, err := m.load(ctx, t.engine.(wire.Fenced).Caller(), t.key)
		if err == nil {
			p.stepBytes = stepBytes
			err = p.resume(ctx)
		}

		if err == nil {
			err = f(p)
		}

		if err == nil {
			return nil
		}
		if stepBytes < 32 || !errors.Is(err, wire.ErrTooLarge) {
			return fmt.Errorf("moving %s to %s: %w", wire.NewID(m.source, t.key), m.dest, err)
		}
	}
}

// Unmoved returns how many variables have a change that a move has not transferred yet: 0 or 1 for [Move], and a number of
// keys for [MoveEach]. The old variable can be dropped when the result is 0, and no build writes there any more. Changes that
// still wait on devices do not count.
//
// It reads all replicas of each old variable, so it fails while one of them is down. c is a silo, a client or a grain.
func Unmoved(ctx context.Context, c grains.Caller, r Rule) (int, error) {
	if r.move == nil {
		return 0, fmt.Errorf("process %s is not a move: pass what Move or MoveEach has returned", r.name)
	}

	unmoved, err := r.move.countUnmoved(ctx, wire.Of(c))
	if err != nil {
		return 0, fmt.Errorf("move %s: %w", r.name, err)
	}

	return unmoved, nil
}

// countUnmoved returns how many of the old variables have changes that are not transferred.
func (m *move) countUnmoved(ctx context.Context, e wire.Engine) (int, error) {
	keys, err := m.keys(ctx, e)
	if err != nil {
		return 0, err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var next, unmoved atomic.Int64
	var workers sync.WaitGroup
	for range min(unmovedConcurrency, len(keys)) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(len(keys)) && ctx.Err() == nil; i = next.Add(1) {
				if done, err := m.isMoved(ctx, e, keys[i-1]); err != nil {
					cancel(err)
				} else if !done {
					unmoved.Add(1)
				}
			}
		})
	}

	workers.Wait()
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}

	return int(unmoved.Load()), nil
}

// keys returns the keys of the old variables that hold something, or that have held something that was transferred.
func (m *move) keys(ctx context.Context, e wire.Engine) ([]string, error) {
	if !m.isFamily {
		return []string{""}, nil
	}

	keys, err := e.Keys(ctx, m.source)
	if err != nil {
		return nil, err
	}

	records, err := e.Keys(ctx, record.Name)
	recordName := m.recordName()
	for _, recordKey := range records {
		if name, key, _ := record.Split(recordKey); name == recordName {
			keys = append(keys, key)
		}
	}

	slices.Sort(keys)
	return slices.Compact(keys), err
}

// isMoved reports whether everything that any replica has of the variable for key has been transferred.
func (m *move) isMoved(ctx context.Context, e wire.Engine, key string) (bool, error) {
	p, err := m.load(ctx, e, key)
	if err != nil || p.pending != nil {
		return false, err
	}

	var missing iter.Seq[[]byte]
	missing, err = p.readMissing(variable.WithLevel(ctx, variable.All), e)
	if err != nil {
		return false, err
	}

	for chunk := range missing {
		if !p.Copy.Covers(chunk) {
			return false, nil
		}
	}

	return true, nil
}
