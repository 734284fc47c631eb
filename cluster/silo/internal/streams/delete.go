package streams

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/deadletter"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Delete runs on any silo, and has four steps. First, the leader of each ledger waits until the events that blocks have
// committed for the key are published. Second, the provider deletes the key's events. Third, all silos tell their
// subscribers, which may have some in memory. Last, the dead letters of those events are dropped. Answer is each silo's part
// of the first and the third.

// askWithin bounds one round of requests. A silo may die meanwhile.
const askWithin = 10 * time.Second

// Deletions deletes the events of keys. It follows their way, so that none slips past it: the ledgers, the log, the memory of
// subscribers, and the dead letters. It keeps no record, which would name the key.
type Deletions struct {
	of      *Streams
	ledgers *ledgers.Set
	leaders *ledgers.Leaders
	letters func() *deadletter.Store
	keeping chan struct{} // one: a lock, held while the letter of an event is written

	// lately has when events were last deleted, by a hash of their key.
	lately [256]atomic.Pointer[time.Time]

	mu       sync.Mutex // before those of watchers
	watchers map[wire.EventQuery]map[*watcher]struct{}
}

// embedded is a log whose servers run in the silos.
type embedded interface {
	BeforeDelete() error
	AfterDelete(context.Context) error
}

type watcher = func(key string, upTo uint64)

// NewDeletions starts nothing. Letters is first called when the silo serves.
func (s *Streams) NewDeletions(set *ledgers.Set, leaders *ledgers.Leaders, letters func() *deadletter.Store) *Deletions {
	return &Deletions{
		of: s, ledgers: set, leaders: leaders, letters: letters, keeping: make(chan struct{}, 1),
		watchers: map[wire.EventQuery]map[*watcher]struct{}{},
	}
}

// Possible says why no events can be deleted, or returns nil.
func (d *Deletions) Possible() error {
	if _, ok := d.of.Events.(stream.Deleter); !ok {
		return fmt.Errorf("the log of Config.Streams cannot delete events. Make it a stream.Deleter: %w", wire.ErrUnsupported)
	}
	if !d.of.notes.Blocks.Deletes() {
		return fmt.Errorf("a silo has a release that cannot delete events. Finish the upgrade: %w", wire.ErrUnsupported)
	}

	return nil
}

// Delete implements stream.Deleter for the whole cluster.
func (d *Deletions) Delete(ctx context.Context, from, key string) (done stream.Deleted, err error) {
	if err := d.Possible(); err != nil {
		return done, err
	}

	order := records.DeleteEvents{Topic: records.Grain{Kind: from, Key: []byte(key)}}
	if err := d.insist(ctx, order); err != nil {
		return done, fmt.Errorf("waiting for the silos: %w", err)
	}

	done, err = d.of.Events.(stream.Deleter).Delete(ctx, from, key)
	if err != nil {
		return done, err
	}

	order.Done = true
	order.UpTo = done.UpTo
	if err := d.insist(ctx, order); err != nil {
		return done, fmt.Errorf("telling the subscribers: %w", err)
	}

	return done, d.letters().DropEvents(ctx, wire.NewID(from, key), done.UpTo)
}

// insist asks all silos until all have answered.
func (d *Deletions) insist(ctx context.Context, order records.DeleteEvents) (cause error) {
	for try := 0; d.of.Life.Err() == nil; try++ {
		err := d.askAll(ctx, order)
		if err == nil {
			return nil
		}

		if cause == nil || ctx.Err() == nil { // that the time is over says less than the error before
			cause = err
		}

		if !backoff.Sleep(ctx, backoff.Doubled(50*time.Millisecond, try, time.Second)) {
			return fmt.Errorf("%s. See siloctl status, and delete again: %w", wire.WithoutFate(cause.Error()), ctx.Err())
		}
	}

	return errors.New("this incarnation of the silo has ended. Delete again")
}

// askAll sends an order to all living silos once. Before the deletion, each answers with the ledgers that it leads and has
// waited for, and no ledger may be missing.
func (d *Deletions) askAll(ctx context.Context, order records.DeleteEvents) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()

	if err := d.leaders.CatchUpWithMembers(ctx); err != nil {
		return err
	}

	members := d.of.Membership.Standing().Table().Living()
	awaited := make([][]int, len(members))
	asking, ctx := errgroup.WithContext(ctx)
	for i, m := range members {
		asking.Go(func() (err error) {
			if m.State == view.Joining { // it has no slots
				return nil
			}

			awaited[i], err = d.ask(ctx, m.ID, order)
			if err != nil {
				return fmt.Errorf("silo %s: %w", m.Addr, err)
			}

			return nil
		})
	}

	if err := asking.Wait(); err != nil || order.Done {
		return err
	}

	all := slices.Concat(awaited...)
	for ledger := range 1 + d.ledgers.Layout.Count {
		if !slices.Contains(all, ledger) {
			return fmt.Errorf("ledger %d has no leader", ledger)
		}
	}

	return nil
}

func (d *Deletions) ask(ctx context.Context, silo view.SiloID, order records.DeleteEvents) (awaited []int, _ error) {
	if silo == d.of.Self.ID {
		return d.Answer(ctx, order)
	}

	request, _ := json.Marshal(records.Request{Events: &order}) // numbers and texts
	var reply records.Reply
	b, err := d.of.Self.Peers.With(link.ServiceRecords).Request(ctx, silo, request)
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}
	if err == nil && reply.Status != link.AdminOK {
		err = errors.New(reply.Detail + reply.Refusal)
	}

	return reply.Awaited, err
}

// Answer does this silo's part of a deletion. Without order.Done, it waits for the ledgers that it leads, and returns their
// numbers. With Done, the log has deleted the key's events up to the position order.UpTo. The silo then tells its
// subscribers, and waits until no dead letter of theirs is still being written.
func (d *Deletions) Answer(ctx context.Context, order records.DeleteEvents) (awaited []int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin-time.Second) // so that the asker learns why
	defer cancel()

	topic := wire.NewID(order.Topic.Kind, string(order.Topic.Key))
	server, inSilo := d.of.Events.(embedded)
	if order.Done {
		d.tell(topic, order.UpTo)
		if inSilo {
			if err := server.AfterDelete(ctx); err != nil {
				return nil, err
			}
		}

		return nil, d.alone(ctx, func() error { return d.letters().Settle(ctx) }) // a letter may be on its way
	}

	for _, r := range d.ledgers.All() {
		if !r.Group.IsLeader() {
			continue
		}
		if err := d.awaitBlocks(ctx, r, topic); err != nil {
			return nil, err
		}

		awaited = append(awaited, r.Number)
	}

	if inSilo {
		return awaited, server.BeforeDelete()
	}

	return awaited, nil
}

// awaitBlocks waits until the events of a topic that blocks have committed in a ledger so far have left it. The ledger keeps
// them as durable calls until they are published.
func (d *Deletions) awaitBlocks(ctx context.Context, r *ledgers.Replica, topic wire.ID) error {
	pos, err := d.of.notes.Blocks.Position(ctx, r.Number)
	if err == nil {
		err = r.Group.WaitApplied(ctx, pos)
	}
	if err == nil {
		// A block over several ledgers may have committed in another, and be only prepared here.
		err = r.Ledger.AwaitPrepared(ctx)
	}
	if err == nil && r.Number != 0 {
		// The list of kinds below is in ledger 0.
		err = d.leaders.CatchUp(ctx)
	}

	if err != nil {
		return err
	}

	known, err := builds.Read(d.ledgers.Ledger.Get)
	if err != nil {
		return err
	}

	// A grain of any kind may have published the events.
	kinds := map[string]bool{}
	for kind := range known.Kinds { // their silos may be away
		kinds[kind] = true
	}

	for _, m := range d.of.Self.Views.Current().Members {
		for _, kind := range m.Kinds {
			kinds[kind] = true
		}
	}

	return reminder.AwaitCalls(ctx, r.Ledger, maps.Keys(kinds), topic)
}

// WatchDeletions has f told of each deletion in the key or the part that a query selects, one at a time.
func (d *Deletions) WatchDeletions(q wire.EventQuery, f watcher) (cancel func()) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.watchers[q] == nil {
		d.watchers[q] = map[*watcher]struct{}{}
	}

	d.watchers[q][&f] = struct{}{}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()

		delete(d.watchers[q], &f)
		if len(d.watchers[q]) == 0 {
			delete(d.watchers, q)
		}
	}
}

// DeletedLately says whether a series of a key's events may have been sent before they were deleted. It may err towards yes.
func (d *Deletions) DeletedLately(key string) bool {
	at := d.lastOf(key).Load()
	return at != nil && time.Since(*at) < time.Minute // a try looks for a silo for half as long
}

var keySeed = maphash.MakeSeed()

func (d *Deletions) lastOf(key string) *atomic.Pointer[time.Time] {
	return &d.lately[maphash.String(keySeed, key)%uint64(len(d.lately))]
}

func (d *Deletions) tell(topic wire.ID, upTo uint64) {
	d.lastOf(topic.Key()).Store(new(time.Now()))
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, q := range []wire.EventQuery{{Stream: topic.Kind(), Key: topic.Key()}, {Stream: topic.Kind(), Part: stream.Part(topic.Key())}} {
		for f := range d.watchers[q] {
			(*f)(topic.Key(), upTo)
		}
	}
}

// GiveUp keeps the letter of an event that was not deleted. It checks and writes under the lock keeping, which Answer takes
// after it has told the subscribers. So either deleted sees the deletion, or the letter is stored before Delete drops the
// letters.
func (d *Deletions) GiveUp(ctx context.Context, l wire.Letter, deleted func() bool) error {
	return d.alone(ctx, func() error {
		if deleted() {
			return nil
		}
		return d.letters().Keep(ctx, l)
	})
}

// alone calls do under the lock keeping, unless ctx ends first.
func (d *Deletions) alone(ctx context.Context, do func() error) error {
	select {
	case d.keeping <- struct{}{}:
		defer func() { <-d.keeping }()
		return do()
	case <-ctx.Done():
		return fmt.Errorf("waiting for another dead letter: %w", context.Cause(ctx))
	}
}
