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

// Delete runs on any silo, and has four steps. First, the leader of each ledger waits until the events that transactions have
// committed for the key are published. Second, the provider deletes the key's events. Third, all silos notify their subscribers,
// which may have some of the events in memory. Last, the dead letters of those events are dropped. Answer is each silo's part of
// the first and third steps.

// roundTimeout bounds one round of requests, because a silo may die during the round.
const roundTimeout = 10 * time.Second

// Deletions deletes the events of keys. It follows the path that events take, so that no event escapes: the ledgers, the log, the
// memory of subscribers, and the dead letters. It keeps no record of a deletion, because a record would contain the key.
type Deletions struct {
	owner          *Streams
	ledgers        *ledgers.Set
	leaders        *ledgers.Leaders
	deadLetters    func() *deadletter.Store
	deadLetterLock chan struct{} // capacity 1: a lock that is held while an event's dead letter is written

	// lastDeleted holds when events were last deleted, indexed by a hash of their key.
	lastDeleted [256]atomic.Pointer[time.Time]

	mu       sync.Mutex // acquired before any lock that a watcher takes
	watchers map[wire.EventQuery]map[*watcher]struct{}
}

// embeddedDeleter is an event log whose servers run inside the silos.
type embeddedDeleter interface {
	BeforeDelete() error
	AfterDelete(context.Context) error
}

type watcher = func(key string, upTo uint64)

// NewDeletions returns the Deletions of an incarnation. It starts nothing. deadLetters is first called once the silo is serving.
func (s *Streams) NewDeletions(set *ledgers.Set, leaders *ledgers.Leaders, deadLetters func() *deadletter.Store) *Deletions {
	return &Deletions{
		owner: s, ledgers: set, leaders: leaders, deadLetters: deadLetters, deadLetterLock: make(chan struct{}, 1),
		watchers: map[wire.EventQuery]map[*watcher]struct{}{},
	}
}

// Possible returns nil if events can be deleted, and otherwise an error that explains why not.
func (d *Deletions) Possible() error {
	if _, ok := d.owner.Events.(stream.Deleter); !ok {
		return fmt.Errorf("the log of Config.Streams cannot delete events. Make it a stream.Deleter: %w", wire.ErrUnsupported)
	}
	if !d.owner.progressRecords.Blocks.Deletes() { // Deletes reports whether all silos support deletion
		return fmt.Errorf("a silo has a release that cannot delete events. Finish the upgrade: %w", wire.ErrUnsupported)
	}

	return nil
}

// Delete implements stream.Deleter for the whole cluster.
func (d *Deletions) Delete(ctx context.Context, streamName, key string) (deleted stream.Deleted, err error) {
	if err := d.Possible(); err != nil {
		return deleted, err
	}

	request := records.DeleteEvents{Topic: records.Grain{Kind: streamName, Key: []byte(key)}}
	if err := d.askAllWithRetry(ctx, request); err != nil {
		return deleted, fmt.Errorf("waiting for the silos: %w", err)
	}

	deleted, err = d.owner.Events.(stream.Deleter).Delete(ctx, streamName, key)
	if err != nil {
		return deleted, err
	}

	request.Done = true
	request.UpTo = deleted.UpTo
	if err := d.askAllWithRetry(ctx, request); err != nil {
		return deleted, fmt.Errorf("notifying the subscribers: %w", err)
	}

	return deleted, d.deadLetters().DropEvents(ctx, wire.NewID(streamName, key), deleted.UpTo)
}

// askAllWithRetry sends a request to all silos, and retries until all have answered.
func (d *Deletions) askAllWithRetry(ctx context.Context, request records.DeleteEvents) (cause error) {
	for attempt := 0; d.owner.Life.Err() == nil; attempt++ {
		err := d.askAll(ctx, request)
		if err == nil {
			return nil
		}

		if cause == nil || ctx.Err() == nil { // the previous error is more informative than the expiry of ctx
			cause = err
		}

		if !backoff.Sleep(ctx, backoff.Doubled(50*time.Millisecond, attempt, time.Second)) {
			// WithoutFate removes the cause's own statement about whether a call was executed.
			return fmt.Errorf("%s. See siloctl status, and delete again: %w", wire.WithoutFate(cause.Error()), ctx.Err())
		}
	}

	return errors.New("this incarnation of the silo has ended. Delete again")
}

// askAll sends a request to all live silos once. In the step before the deletion, each silo answers with the ledgers that it
// leads and has waited for, and the answers must cover every ledger.
func (d *Deletions) askAll(ctx context.Context, request records.DeleteEvents) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()

	if err := d.leaders.CatchUpWithMembers(ctx); err != nil {
		return err
	}

	members := d.owner.Membership.Standing().Table().Living()
	awaited := make([][]int, len(members))
	group, ctx := errgroup.WithContext(ctx)
	for i, m := range members {
		group.Go(func() (err error) {
			if m.State == view.Joining { // a joining silo has no slots
				return nil
			}

			awaited[i], err = d.ask(ctx, m.ID, request)
			if err != nil {
				return fmt.Errorf("silo %s: %w", m.Addr, err)
			}

			return nil
		})
	}

	if err := group.Wait(); err != nil || request.Done {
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

func (d *Deletions) ask(ctx context.Context, silo view.SiloID, deletion records.DeleteEvents) (awaited []int, _ error) {
	if silo == d.owner.Self.ID {
		return d.Answer(ctx, deletion)
	}

	request, _ := json.Marshal(records.Request{Events: &deletion}) // cannot fail: only numbers and strings
	var reply records.Reply
	b, err := d.owner.Self.Peers.With(link.ServiceRecords).Request(ctx, silo, request)
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}
	if err == nil && reply.Status != link.AdminOK {
		err = errors.New(reply.Detail + reply.Refusal)
	}

	return reply.Awaited, err
}

// Answer performs this silo's part of a deletion. If request.Done is false, it waits for the ledgers that this silo leads, and
// returns their numbers. If Done is true, the log has deleted the key's events up to the position request.UpTo. The silo then
// notifies its subscribers, and waits until none of their dead letters is still being written.
func (d *Deletions) Answer(ctx context.Context, request records.DeleteEvents) (awaited []int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout-time.Second) // time out first, so that the requester learns the cause
	defer cancel()

	topic := wire.NewID(request.Topic.Kind, string(request.Topic.Key)) // a stream together with one key
	server, isEmbedded := d.owner.Events.(embeddedDeleter)
	if request.Done {
		d.notifyWatchers(topic, request.UpTo)
		if isEmbedded {
			if err := server.AfterDelete(ctx); err != nil {
				return nil, err
			}
		}

		// The write of a dead letter may still be in flight after an error. Settle waits until it has committed, or can no longer commit.
		return nil, d.withDeadLetterLock(ctx, func() error { return d.deadLetters().Settle(ctx) })
	}

	for _, r := range d.ledgers.All() {
		if !r.Group.IsLeader() {
			continue
		}
		if err := d.awaitCommittedEvents(ctx, r, topic); err != nil {
			return nil, err
		}

		awaited = append(awaited, r.Number)
	}

	if isEmbedded {
		return awaited, server.BeforeDelete()
	}

	return awaited, nil
}

// awaitCommittedEvents waits until the events of a topic that transactions have committed in a ledger so far have left that
// ledger. The ledger keeps them as durable calls until they are published.
func (d *Deletions) awaitCommittedEvents(ctx context.Context, r *ledgers.Replica, topic wire.ID) error {
	pos, err := d.owner.progressRecords.Blocks.Position(ctx, r.Number)
	if err == nil {
		err = r.Group.WaitApplied(ctx, pos)
	}
	if err == nil {
		// A transaction that spans several ledgers may have committed in another ledger, and be only prepared in this one.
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
	for kind := range known.Kinds { // the silos that have these kinds may be down
		kinds[kind] = true
	}

	for _, m := range d.owner.Self.Views.Current().Members {
		for _, kind := range m.Kinds {
			kinds[kind] = true
		}
	}

	return reminder.AwaitCalls(ctx, r.Ledger, maps.Keys(kinds), topic)
}

// WatchDeletions calls f for each deletion in the key or the partition that a query selects. The calls are made one at a time.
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

// DeletedLately reports whether a batch of a key's events may have been sent before they were deleted. False positives are
// possible.
func (d *Deletions) DeletedLately(key string) bool {
	deletedAt := d.lastDeletion(key).Load()
	return deletedAt != nil && time.Since(*deletedAt) < time.Minute // a delivery attempt searches for a silo for at most half a minute
}

var keySeed = maphash.MakeSeed()

func (d *Deletions) lastDeletion(key string) *atomic.Pointer[time.Time] {
	return &d.lastDeleted[maphash.String(keySeed, key)%uint64(len(d.lastDeleted))]
}

func (d *Deletions) notifyWatchers(topic wire.ID, upTo uint64) {
	d.lastDeletion(topic.Key()).Store(new(time.Now()))
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, q := range []wire.EventQuery{{Stream: topic.Kind(), Key: topic.Key()}, {Stream: topic.Kind(), Part: stream.Part(topic.Key())}} {
		for f := range d.watchers[q] {
			(*f)(topic.Key(), upTo)
		}
	}
}

// GiveUp stores the dead letter of an event, unless the event was deleted. It checks and writes while holding deadLetterLock, which
// Answer takes after it has notified the subscribers. So either the deleted function sees the deletion, or the dead letter is
// stored before Delete drops the dead letters.
func (d *Deletions) GiveUp(ctx context.Context, l wire.Letter, deleted func() bool) error {
	return d.withDeadLetterLock(ctx, func() error {
		if deleted() {
			return nil
		}
		return d.deadLetters().Keep(ctx, l)
	})
}

// withDeadLetterLock calls fn while holding deadLetterLock, unless ctx ends first.
func (d *Deletions) withDeadLetterLock(ctx context.Context, fn func() error) error {
	select {
	case d.deadLetterLock <- struct{}{}:
		defer func() { <-d.deadLetterLock }()
		return fn()
	case <-ctx.Done():
		return fmt.Errorf("waiting for another dead letter: %w", context.Cause(ctx))
	}
}
