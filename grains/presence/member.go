package presence

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the caller's side of a room. Set only stores the value. One goroutine for each member, run, sends the newest value
// and repeats it every renewInterval, until the member leaves. Others polls the room's Watch on its caller's goroutine, and
// applies each reply (a roomUpdate) to its own copy of the peers.

const (
	minInterval  = 50 * time.Millisecond // between two changes that a member sends, and between two that it fetches
	retryDelay   = time.Second
	leaveTimeout = time.Second
)

// ErrLeft is the error of [Member.Set] after the member has left.
var ErrLeft = errors.New("the member has left the room. Enter it again")

// Peer is another member, with the value that it has published.
type Peer[V any] struct {
	// ID stays the same from Enter to Leave. A principal with two devices is two peers.
	ID string
	// Principal is set by the silos, as in grains.OriginOf.
	Principal string
	Value     V
}

// Member is one participant in a room, from Enter to Leave. Its methods may be called from any goroutine.
type Member[V any] struct {
	room    wire.Ref
	id      string
	codec   wire.Codec[V]
	lifeCtx context.Context
	cancel  context.CancelFunc
	wakeup  chan struct{} // capacity 1: tells run that the room may lack the value
	done    chan struct{} // closed when run has returned

	mu    sync.Mutex
	value []byte // nil if the member publishes no value
	err   error
}

func enter[V any](ctx context.Context, p variable.Place, name, key string) (*Member[V], error) {
	k, _ := wire.Of(p).Hosted(name)
	codec, ok := k.Presence().(wire.Codec[V])
	if !ok {
		return nil, fmt.Errorf("this node does not know the room %s. Run go generate, and add the Shared() of its package to Config.Grains: %w",
			name, wire.ErrNoSuchKind)
	}

	id := make([]byte, 16)
	wire.ReadRandom(id)

	m := &Member[V]{
		room:   wire.NewRef(wire.NewCaller(wire.Of(p)), name, key),
		id:     hex.EncodeToString(id),
		codec:  codec,
		wakeup: make(chan struct{}, 1),
		done:   make(chan struct{}),
	}

	m.lifeCtx, m.cancel = context.WithCancel(wire.WithBlock(ctx, nil))
	go m.run()
	return m, nil
}

// Set publishes a value in place of the previous one. It does not block: the newest value is sent when a silo can be reached, and
// [Member.Err] reports a refusal. The error is grains.ErrTooLarge or [ErrLeft].
func (m *Member[V]) Set(v V) error {
	if m.lifeCtx.Err() != nil {
		return ErrLeft
	}

	value := m.codec.Append([]byte{}, v)
	err := checkSize(value)
	if err == nil {
		m.replace(value)
	}

	return err
}

// Hide removes the member's value. The member still sees the others.
func (m *Member[V]) Hide() { m.replace(nil) }

// Err returns the error of the last attempt to send the value, or nil. The member keeps retrying.
func (m *Member[V]) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// Leave removes the member's value, and ends all loops over Others. It waits up to a second for the room.
func (m *Member[V]) Leave() {
	m.cancel()
	<-m.done
}

func (m *Member[V]) replace(value []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.value = value
	m.wake()
}

func (m *Member[V]) wake() {
	select {
	case m.wakeup <- struct{}{}:
	default:
	}
}

// run sends and renews the value until the member leaves.
func (m *Member[V]) run() {
	defer close(m.done)

	s, mayBePublished := showRequest{Member: m.id}, false // mayBePublished: the room may have a value, so a Hide is needed
	send := func(ctx context.Context, timeout time.Duration) (err error) {
		method := &show
		if s.Value == nil {
			method = &hide
			if !mayBePublished {
				return nil
			}
		}

		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		s.Number++
		_, err = wire.Call(ctx, m.room, method, s)
		mayBePublished = s.Value != nil || isTransient(err)

		return err
	}

	for delay := renewInterval; m.await(delay); backoff.Sleep(m.lifeCtx, minInterval) {
		m.mu.Lock()
		s.Value = m.value
		m.mu.Unlock()

		err := send(m.lifeCtx, renewInterval)
		m.mu.Lock()
		m.err = err
		m.mu.Unlock()

		delay = renewInterval
		if isTransient(err) {
			delay = retryDelay
		}
	}

	s.Value = nil
	_ = send(context.WithoutCancel(m.lifeCtx), leaveTimeout) // If this fails, the value expires.
}

// await waits until the value must be sent, or for maxWait at most. It reports whether the member is still in the room.
func (m *Member[V]) await(maxWait time.Duration) bool {
	select {
	case <-m.wakeup:
	case <-time.After(maxWait):
	case <-m.lifeCtx.Done():
	}

	return m.lifeCtx.Err() == nil
}

// isTransient reports whether a call has failed for a reason that may go away by itself.
func isTransient(err error) bool {
	lost := errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
	return lost && !errors.Is(err, wire.ErrTooLarge)
}

// Others yields the values of the other members, ordered by ID: once at the start, and again after each change. A slow loop gets
// several changes as one. While the room cannot be reached or has too many watchers, the list is empty. Do not change the values:
// later elements share them.
//
// The loop ends without an error when ctx ends or the member leaves. A refusal, such as grains.ErrDenied, is its last element.
func (m *Member[V]) Others(ctx context.Context) iter.Seq2[[]Peer[V], error] {
	return func(yield func([]Peer[V], error) bool) {
		ctx, cancel := context.WithCancel(wire.WithBlock(ctx, nil))
		defer cancel()
		defer context.AfterFunc(m.lifeCtx, cancel)()

		peers := map[string]Peer[V]{}
		after := uint64(0)
		for first := true; ; first = false {
			update, err := m.fetch(ctx, after)
			delay := minInterval
			switch {
			case ctx.Err() != nil || m.lifeCtx.Err() != nil:
				return
			case isTransient(err), errors.As(err, new(*wire.RemoteError)): // The only error of the method is errTooManyWatchers.
				update = roomUpdate{Whole: true}
				delay = retryDelay
			case err != nil:
				yield(nil, err)
				return
			case update.Whole: // The room may be a new activation.
				m.wake()
			}

			after = update.Version
			if changed := m.apply(peers, update); (changed || first) && !yield(sortedByID(peers), nil) {
				return
			}

			backoff.Sleep(ctx, delay)
		}
	}
}

func (m *Member[V]) fetch(ctx context.Context, after uint64) (roomUpdate, error) {
	ctx, cancel := context.WithTimeout(ctx, valueLifetime)
	defer cancel()
	return wire.Call(ctx, m.room, &watch, watchRequest{m.id, after})
}

func (m *Member[V]) apply(peers map[string]Peer[V], update roomUpdate) (changed bool) {
	previousCount := len(peers)
	if update.Whole {
		clear(peers)
	}

	for _, id := range update.Gone {
		delete(peers, id)
	}

	for _, p := range update.Peers {
		if v, err := m.codec.Decode(p.Value); err == nil {
			peers[p.ID] = Peer[V]{p.ID, p.Principal, v}
		} else { // A newer build than this one may have wider integers.
			delete(peers, p.ID)
		}
	}

	return len(update.Peers) > 0 || len(peers) != previousCount
}

func sortedByID[V any](peers map[string]Peer[V]) (all []Peer[V]) {
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		all = append(all, peers[id])
	}
	return all
}
