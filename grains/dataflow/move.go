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

// A move is a process that copies the changes of an old variable to a new one of another type. It keeps a copy of the old
// variable as far as that is carried over. Each run reads what the copy lacks, and carries it over in steps. Move has one
// long run that waits for changes (follow), and MoveEach a run for each change of a key (once). move_progress.go has the
// steps and their stored record, and variable.Carrier converts a delta into writes.
//
// progress (move_progress.go) is the state of one key. load reads it from the record, and resume finishes a step that was
// cut off. Its Copy is what has been carried over. lacks reads the old variable, and returns the rest in pieces. carry
// makes one step of each piece. Each step is recorded with its writes, so any silo can go on from the record.

// Move declares a process that carries a variable over to one of another type: what it holds, and all that is written there
// later, removals too. convert is given each element, as graphs see it: that of a set, a flow.Entry of a map, the value of a
// register or a counter. It must be pure, and stay the same for as long as the move is declared.
//
//	var move = dataflow.Move("notes-to-tasks", Notes, Tasks, func(note string) flow.Entry[string, Task] {
//		return flow.Entry[string, Task]{Key: note, Value: Task{Title: note}}
//	})
//
// Each change is carried over once, whichever silos die, so the application may write to the new variable meanwhile:
//
//   - A set gains and loses elements when the old variable does. What the application removes there stays removed.
//   - A counter changes by as much as the sum of the converted elements does.
//   - In a map or a register the later write wins, in whichever variable it was made. If the old variable is of a type without
//     times, the application's write wins. In a map with variable.MergeFields, only Set and Remove count as such writes: a
//     record that is carried over again replaces the earlier one with all its updates.
//
// A move needs a majority of the silos. It may wait until all of them declare the new variable. It keeps a copy of the old one
// and of its converted elements, and costs O(change). Its progress belongs to the pair of variables, so declare one move for
// a pair. [Unmoved] tells when the old variable can be dropped.
//
// The old variable is a Set, RWSet, GSet, Map, Register, Counter or GCounter, or the keys of an ORMap. The new one is a
// Set, RWSet, Map, Register, Counter or GCounter. A set gains an element when the first old element converts to it, and
// loses it with the last. A map or a register is written with the time of the old write, and a register is never
// cleared. The move fails if it would shrink a GCounter. After a restart, a move goes on from its copy.
func Move[F variable.MoveSource[A], T variable.MoveTarget[B], A, B any](name string, from variable.Var[F], to variable.Var[T], convert func(A) B) Rule {
	m := &move{from: from.Name, to: to.Name, carrier: func(p variable.Place, _ string) (*variable.Carrier, error) {
		return variable.NewCarrier(p, from.On(p), to.On(p), convert)
	}}
	r := Process(name, m.follow)
	r.kind.Stays = true
	r.move = m

	return r
}

// MoveEach is [Move] for families: it carries each variable over to that of the same key. A change costs as much as reading its
// variable.
//
//	var move = dataflow.MoveEach("euros-to-cents", Euros, Cents, func(user string, n int64) int64 { return 100 * n })
func MoveEach[K comparable, F variable.MoveSource[A], T variable.MoveTarget[B], A, B any](name string,
	from variable.Family[K, F], to variable.Family[K, T], convert func(K, A) B) Rule {
	m := &move{from: from.Name, to: to.Name, family: true, carrier: func(p variable.Place, key string) (*variable.Carrier, error) {
		k, err := from.ParseKey(key)
		if err != nil {
			return nil, err
		}
		return variable.NewCarrier(p, from.At(p, k), to.At(p, k), func(a A) B { return convert(k, a) })
	}}

	r := ForEach(name, from, func(ctx context.Context, t *Turn, _ K) error { return m.once(ctx, t) })
	r.kind.Acts, r.kind.Progress, r.move = true, m.recordName(), m
	return r
}

// move is what Move and MoveEach have in common.
type move struct {
	from, to string
	family   bool
	carrier  func(p variable.Place, key string) (*variable.Carrier, error)
}

const (
	// movePiece is how many bytes of the old variable one step carries over at most.
	movePiece = 32 << 10
	// movePoll is the time between the requests to a replica that has too many watchers to let a move wait.
	movePoll = time.Second
	// unmovedAtOnce is how many variables Unmoved compares at a time.
	unmovedAtOnce = 32
)

// once carries over what the silo has of the variable of a key. A copy that lags does no harm, because it is joined.
func (m *move) once(ctx context.Context, t *Turn) error {
	return m.run(ctx, t, func(p *progress) error {
		lacking, err := p.lacks(ctx, t.engine)
		if err != nil {
			return err
		}
		return p.carry(ctx, lacking)
	})
}

// follow carries over a single variable, and then waits for its changes and carries each over. It returns only with an
// error.
func (m *move) follow(ctx context.Context, t *Turn) error {
	return m.run(ctx, t, func(p *progress) error {
		// With a Tail, the read waits some seconds for changes after the tail's position, and puts them into tail.Novelties.
		// If the replica does not know the position, as at first, the read shows the state instead. lacking is nil if the
		// read has brought neither.
		for tail := (wire.Tail{}); ; tail.Novelties = nil {
			asked := time.Now()
			lacking, err := p.lacks(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Tail = &tail }), p.engine)
			if err == nil && len(tail.Novelties) > 0 {
				lacking, err = p.divide(tail.Novelties)
			}

			if err == nil && lacking != nil {
				err = p.carry(ctx, lacking)
			} else if err == nil {
				if !backoff.Sleep(ctx, movePoll-time.Since(asked)) {
					err = ctx.Err()
				}
			}

			if err != nil {
				return err
			}
		}
	})
}

// run calls f with the progress of a key. It begins again with smaller steps if one does not fit into a message.
func (m *move) run(ctx context.Context, t *Turn, f func(*progress) error) error {
	if m.from == m.to {
		return fmt.Errorf("variable %s is moved to itself: declare the new variable under another name", m.from)
	}

	for piece := movePiece; ; piece /= 4 {
		p, err := m.load(ctx, t.engine.(wire.Fenced).Caller(), t.key)
		if err == nil {
			p.piece = piece
			err = p.resume(ctx)
		}

		if err == nil {
			err = f(p)
		}

		if err == nil {
			return nil
		}
		if piece < 32 || !errors.Is(err, wire.ErrTooLarge) {
			return fmt.Errorf("moving %s to %s: %w", wire.NewID(m.from, t.key), m.to, err)
		}
	}
}

// Unmoved returns how many variables have a change that a move has not carried over yet: 0 or 1 for [Move], and a number of keys
// for [MoveEach]. The old variable can be dropped when that is 0, and no build writes there any more. Changes that still wait on
// devices do not count.
//
// It reads all replicas of each old variable, so it fails while one of them is down. c is a silo, a client or a grain.
func Unmoved(ctx context.Context, c grains.Caller, r Rule) (int, error) {
	if r.move == nil {
		return 0, fmt.Errorf("process %s is no move: pass what Move or MoveEach has returned", r.name)
	}

	left, err := r.move.count(ctx, wire.Of(c))
	if err != nil {
		return 0, fmt.Errorf("move %s: %w", r.name, err)
	}

	return left, nil
}

// count returns how many of the old variables are not carried over.
func (m *move) count(ctx context.Context, e wire.Engine) (int, error) {
	keys, err := m.keys(ctx, e)
	if err != nil {
		return 0, err
	}

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var next, left atomic.Int64
	var workers sync.WaitGroup
	for range min(unmovedAtOnce, len(keys)) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(len(keys)) && ctx.Err() == nil; i = next.Add(1) {
				if done, err := m.done(ctx, e, keys[i-1]); err != nil {
					fail(err)
				} else if !done {
					left.Add(1)
				}
			}
		})
	}

	workers.Wait()
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}

	return int(left.Load()), nil
}

// keys returns those of the old variables that hold something, or have held something that was carried over.
func (m *move) keys(ctx context.Context, e wire.Engine) ([]string, error) {
	if !m.family {
		return []string{""}, nil
	}

	keys, err := e.Keys(ctx, m.from)
	if err != nil {
		return nil, err
	}

	records, err := e.Keys(ctx, record.Name)
	own := m.recordName()
	for _, one := range records {
		if name, key, _ := record.Split(one); name == own {
			keys = append(keys, key)
		}
	}

	slices.Sort(keys)
	return slices.Compact(keys), err
}

// done says whether all is carried over that any replica has of the variable of a key.
func (m *move) done(ctx context.Context, e wire.Engine, key string) (bool, error) {
	p, err := m.load(ctx, e, key)
	if err != nil || p.pending != nil {
		return false, err
	}

	var lacking iter.Seq[[]byte]
	lacking, err = p.lacks(variable.WithLevel(ctx, variable.All), e)
	if err != nil {
		return false, err
	}

	for piece := range lacking {
		if !p.Copy.Covers(piece) {
			return false, nil
		}
	}

	return true, nil
}
