package indexes

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A keeper is one goroutine, which pages.go starts. In its first round it scans the states that its replica already has.
// From then on it empties the queue in which the ledger notes each write of those states. It calls the application's
// functions for each, and changes the rows in batches. Readers call settle first, which waits for a round. order.go has the
// layout of the rows.

const (
	// A batch holds up commits while its rows are changed. It is full with so many writes, or bytes.
	batchWrites, batchBytes = 256, 1 << 20
	// followEvery is how often a keeper empties its queue if nobody reads.
	followEvery = 200 * time.Millisecond
	// longRound is how long a round takes before it is a trouble.
	longRound = 10 * time.Second
)

// keeper makes the rows of one order at one replica.
type keeper struct {
	*order
	ledger *commit.Ledger
	// scanned is called when a long scan has ended.
	scanned func()
	asks    chan chan<- error // each has room for its answer

	ready           atomic.Pointer[commit.Derived] // nil until the rows are those of one moment
	busy            atomic.Pointer[time.Time]      // since when a round has been running
	stopped, unread wire.Failing                   // a function has panicked; a state cannot be decoded
	through         uint64                         // the queue has nothing up to this position
}

// run makes rounds until ctx ends.
func (k *keeper) run(ctx context.Context, idleClock *idle.Clock) {
	tick := time.NewTicker(followEvery)
	defer tick.Stop()

	for waiting := []chan<- error(nil); ctx.Err() == nil; {
		err := k.round(ctx)
		for _, answer := range waiting {
			answer <- err
		}

		waiting = nil
		select {
		case answer := <-k.asks:
			for waiting = append(waiting, answer); len(k.asks) > 0; {
				waiting = append(waiting, <-k.asks)
			}
		case <-idleClock.Tick(tick):
			backoff.Align(tick, followEvery)
		case <-ctx.Done():
		}
	}
}

// settle returns when the rows show all that the replica had applied before. It asks once, and is answered by a round that
// begins after that.
func (k *keeper) settle(ctx context.Context) error {
	answer := make(chan error, 1)
	for asks := k.asks; ; asks = nil {
		select {
		case asks <- answer:
		case err := <-answer:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// round brings the rows up to the replica's position. Without ready rows it first gets the Derived, retries the grains that
// had failed, and scans. After any error it gives the Derived up, so the next round begins like that again.
func (k *keeper) round(ctx context.Context) (err error) {
	d := k.ready.Load()
	// A restore of the replica may keep the position. The empty read fails after one.
	if d != nil && k.through == k.ledger.Pos() && read(d, func(*reader) {}) == nil {
		return nil
	}

	k.busy.Store(new(time.Now()))
	defer k.busy.Store(nil)

	if d == nil {
		k.through = 0
		d, err = k.ledger.Derive(ctx, k.id, k.index.Grain, k.index.State)
		if err == nil {
			err = cmp.Or(k.retry(ctx, d, unreadRow), k.retry(ctx, d, panickedRow), k.scan(ctx, d))
		}
	}

	// The queue began before the scan. So its first writes may be older than the rows, and its last ones never are.
	for goal := k.ledger.Pos(); err == nil && k.through < goal; {
		err = cmp.Or(k.follow(d, goal), ctx.Err())
	}

	if err == nil {
		err = read(d, k.noteFailures)
	}
	if err != nil {
		d = nil
	}

	k.ready.Store(d)
	return err
}

// scan makes the rows of the states that were stored before the queue began. It goes on where a checkpoint has left it.
func (k *keeper) scan(ctx context.Context, d *commit.Derived) error {
	within := commit.OfKind(k.index.Grain)
	built := false
	err := read(d, func(r *reader) { within.From, built = r.first(scannedRow), r.first(builtRow) != "" })
	if err != nil || built {
		return err
	}

	within.Sorted = true
	b := newBatch()
	long := false
	unread := k.ledger.Scan(within, func(w commit.Write) bool {
		if w.Key.State == k.index.State {
			b.add(w.Key.Grain.Key(), w)
		}

		if b.isFull() {
			b.rows[scannedRow] = w.Key.Grain.Key() + "\x00"
			err = k.apply(d, b)
			b = newBatch()
			long = true
		}

		return err == nil && ctx.Err() == nil
	})

	if err := cmp.Or(err, unread, ctx.Err()); err != nil {
		return err
	}

	b.rows[scannedRow], b.rows[builtRow] = "", "yes"
	err = k.apply(d, b)
	if err == nil && long {
		k.scanned()
	}

	return err
}

// retry makes the rows of the grains with one sort of failure again. Another build with the same id may have noted it.
func (k *keeper) retry(ctx context.Context, d *commit.Derived, failure string) error {
	for from, more := "", true; more; {
		b := newBatch()
		err := read(d, func(r *reader) {
			var keys []string
			r.note(r.Scan(failure, from, func(key, _ string) bool {
				keys = append(keys, key[len(failure):])
				return len(keys) < batchWrites
			}))

			for i := 0; i < len(keys) && !b.isFull(); i++ {
				grain, _ := protowire.ConsumeString([]byte(keys[i]))
				version, value, err := k.ledger.Load(commit.StateKey{Grain: wire.NewID(k.index.Grain, grain), State: k.index.State})
				r.note(err)
				b.add(grain, commit.Write{Value: value, Delete: value == nil && version == commit.Attempt{}})
				from = keys[i] + "\x00"
			}
		})

		more = b.isFull()
		if err != nil {
			return err
		}
		if err := cmp.Or(k.apply(d, b), ctx.Err()); err != nil {
			return err
		}
	}

	return nil
}

// follow takes one batch from the queue, and advances k.through: to goal if the queue is empty then. A batch has whole
// entries of the log, so no page shows a part of a block. The change that writes the rows also removes those writes from the
// queue.
func (k *keeper) follow(d *commit.Derived, goal uint64) error {
	b := newBatch()
	last := k.through
	err := read(d, func(r *reader) {
		r.note(r.Queue(k.through, func(q commit.Queued) bool {
			if q.Pos > last && b.isFull() {
				goal = last
				return false
			}

			b.add(q.Key, commit.Write{Value: q.Value, Delete: q.Delete})
			b.rows[q.Row] = ""
			last = q.Pos

			return true
		}))
	})

	k.through = max(goal, last)
	if err != nil || len(b.writes) == 0 {
		return err
	}

	return k.apply(d, b)
}

// batch is one change of the rows.
type batch struct {
	writes       map[string]commit.Write // the last of each grain
	rows         map[string]string
	count, bytes int
}

func newBatch() *batch { return &batch{writes: map[string]commit.Write{}, rows: map[string]string{}} }

func (b *batch) add(grain string, w commit.Write) {
	b.writes[grain], b.count, b.bytes = w, b.count+1, b.bytes+len(w.Value)
}

func (b *batch) isFull() bool { return b.count >= batchWrites || b.bytes >= batchBytes }

// apply replaces the row of each grain in a batch, and updates the sizes of the groups. It writes all that in one change.
func (k *keeper) apply(d *commit.Derived, b *batch) error {
	grown := map[string]int{} // by group

	// change sets or removes a row. Only the rows of entries count for the size of their group.
	change := func(key, value string, by int) {
		if key != "" {
			b.rows[key] = value
		}

		if rest, ok := strings.CutPrefix(key, entryRow); ok {
			group, _ := protowire.ConsumeString([]byte(rest))
			grown[group] += by
		}
	}

	err := read(d, func(r *reader) {
		for grain, w := range b.writes {
			own := keyOf(grainRow, grain)
			key, value := k.rowOf(grain, w)
			if old := r.first(own); old != key {
				change(old, "", -1)
				change(key, value, +1)
				b.rows[own] = key
			}
		}

		for group, by := range grown {
			if by == 0 {
				continue
			}

			size := ""
			if n := r.count(group) + by; n > 0 {
				size = strconv.Itoa(n)
			}

			b.rows[keyOf(countRow, group)] = size
		}
	})
	if err != nil {
		return err
	}

	return d.Change(b.rows)
}

// noteFailures notes for examine whether there are rows of panics, or of states that cannot be decoded.
func (k *keeper) noteFailures(r *reader) {
	var stopped, unread error
	if failure := r.panicked(); failure != nil {
		stopped = failure
	}
	if why := r.first(unreadRow); why != "" {
		unread = errors.New(why)
	}

	k.stopped.Note(stopped)
	k.unread.Note(unread)
}

func (k *keeper) examine(f *wire.Findings) {
	k.stopped.Report(f, k.trouble("a function has panicked, so its pages fail", "Fix the function, or change the state that the cause names"))
	k.unread.Report(f, k.trouble("states cannot be decoded, and are on no page",
		"Deploy a build that reads the state that the cause names, or change that state"))

	if since := k.busy.Load(); since != nil && time.Since(*since) > longRound {
		t := k.trouble("its stored pages on this silo are behind the states",
			"Wait if the view is new or has changed. Otherwise see whether one of its functions is slow or hangs")
		t.Since = *since
		f.Trouble(t)
	}
}

func (o *order) trouble(what, next string) wire.Trouble {
	return wire.Trouble{Area: wire.AreaView, Name: o.node.Name, What: what, Next: next}
}
