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

// An indexer is one goroutine, which pages.go starts. In its first update, it scans the states that its replica already has. From
// then on, it drains the queue in which the ledger records each write of those states. It calls the application's functions for
// each write, and changes the rows in batches. Readers first call awaitUpdate. stored_view.go defines the layout of the rows.

const (
	// Commits wait while the rows of a batch are changed. A batch is full once it reaches either of these limits.
	maxBatchWrites, maxBatchBytes = 256, 1 << 20
	// pollInterval is how often an indexer drains its queue when there are no readers.
	pollInterval = 200 * time.Millisecond
	// slowThreshold is how long an update may take before it causes a health warning.
	slowThreshold = 10 * time.Second
)

// indexer computes the rows of one stored view (a flow.StoreBy, which is kept sorted on disk) at one replica of a ledger.
type indexer struct {
	*storedView
	ledger *commit.Ledger
	// onScanned is called when a scan of more than one batch has ended.
	onScanned    func()
	syncRequests chan chan<- error // each reply channel has capacity for its answer

	derived                     atomic.Pointer[commit.Derived] // nil until the rows form a consistent snapshot
	busySince                   atomic.Pointer[time.Time]      // the start time of the running update, or nil
	panicFailure, decodeFailure wire.Failing                   // a function has panicked; a state cannot be decoded
	processedPos                uint64                         // the queue has no writes left up to this position
}

// run keeps updating the rows until ctx ends.
func (k *indexer) run(ctx context.Context, idleClock *idle.Clock) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for waiting := []chan<- error(nil); ctx.Err() == nil; {
		err := k.update(ctx)
		for _, reply := range waiting {
			reply <- err
		}

		waiting = nil
		select {
		case reply := <-k.syncRequests:
			for waiting = append(waiting, reply); len(k.syncRequests) > 0; {
				waiting = append(waiting, <-k.syncRequests)
			}
		case <-idleClock.Tick(tick):
			backoff.Align(tick, pollInterval)
		case <-ctx.Done():
		}
	}
}

// awaitUpdate returns once the rows reflect everything that the replica had applied before the call. It sends one request, which
// is answered by an update that begins after the request.
func (k *indexer) awaitUpdate(ctx context.Context) error {
	reply := make(chan error, 1)
	for requests := k.syncRequests; ; requests = nil {
		select {
		case requests <- reply:
		case err := <-reply:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// update brings the rows up to the replica's position. If the rows are not ready, it first gets the commit.Derived that holds
// them, retries the grains that had failed, and scans the states. After any error it discards the Derived, so that the next
// update starts with those steps again.
func (k *indexer) update(ctx context.Context) (err error) {
	d := k.derived.Load()
	// A restore of the replica may leave the position unchanged. The empty read detects a restore, because it then fails.
	if d != nil && k.processedPos == k.ledger.Pos() && read(d, func(*reader) {}) == nil {
		return nil
	}

	k.busySince.Store(new(time.Now()))
	defer k.busySince.Store(nil)

	if d == nil {
		k.processedPos = 0
		d, err = k.ledger.Derive(ctx, k.id, k.index.Grain, k.index.State)
		if err == nil {
			err = cmp.Or(k.retry(ctx, d, undecodableRow), k.retry(ctx, d, panickedRow), k.scan(ctx, d))
		}
	}

	// The queue began before the scan. So its first writes may be older than the rows, but its last writes never are.
	for targetPos := k.ledger.Pos(); err == nil && k.processedPos < targetPos; {
		err = cmp.Or(k.consumeBatch(d, targetPos), ctx.Err())
	}

	if err == nil {
		err = read(d, k.recordFailures)
	}
	if err != nil {
		d = nil
	}

	k.derived.Store(d)
	return err
}

// scan computes the rows of the states that were stored before the queue began. It resumes from the progress saved in a
// checkpoint.
func (k *indexer) scan(ctx context.Context, d *commit.Derived) error {
	keyRange := commit.OfKind(k.index.Grain)
	built := false
	err := read(d, func(r *reader) { keyRange.From, built = r.first(scannedRow), r.first(builtRow) != "" })
	if err != nil || built {
		return err
	}

	keyRange.Sorted = true
	b := newBatch()
	isLong := false
	scanErr := k.ledger.Scan(keyRange, func(w commit.Write) bool {
		if w.Key.State == k.index.State {
			b.add(w.Key.Grain.Key(), w)
		}

		if b.isFull() {
			b.rows[scannedRow] = w.Key.Grain.Key() + "\x00"
			err = k.apply(d, b)
			b = newBatch()
			isLong = true
		}

		return err == nil && ctx.Err() == nil
	})

	if err := cmp.Or(err, scanErr, ctx.Err()); err != nil {
		return err
	}

	b.rows[scannedRow], b.rows[builtRow] = "", "yes"
	err = k.apply(d, b)
	if err == nil && isLong {
		k.onScanned()
	}

	return err
}

// retry recomputes the rows of the grains that have one type of failure, given by its row prefix. The failure may have been
// recorded by another build with the same storedView.id.
func (k *indexer) retry(ctx context.Context, d *commit.Derived, failurePrefix string) error {
	for from, more := "", true; more; {
		b := newBatch()
		err := read(d, func(r *reader) {
			var keys []string
			r.recordErr(r.Scan(failurePrefix, from, func(key, _ string) bool {
				keys = append(keys, key[len(failurePrefix):])
				return len(keys) < maxBatchWrites
			}))

			for i := 0; i < len(keys) && !b.isFull(); i++ {
				grain, _ := protowire.ConsumeString([]byte(keys[i]))
				version, value, err := k.ledger.Load(commit.StateKey{Grain: wire.NewID(k.index.Grain, grain), State: k.index.State})
				r.recordErr(err)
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

// consumeBatch takes one batch from the queue, and advances k.processedPos, up to targetPos if the queue is then empty. A batch
// consists of whole log entries, so no page shows part of a transaction. The change that writes the rows also removes the batch's
// writes from the queue.
func (k *indexer) consumeBatch(d *commit.Derived, targetPos uint64) error {
	b := newBatch()
	last := k.processedPos
	err := read(d, func(r *reader) {
		r.recordErr(r.Queue(k.processedPos, func(q commit.Queued) bool {
			if q.Pos > last && b.isFull() {
				targetPos = last
				return false
			}

			b.add(q.Key, commit.Write{Value: q.Value, Delete: q.Delete})
			b.rows[q.Row] = ""
			last = q.Pos

			return true
		}))
	})

	k.processedPos = max(targetPos, last)
	if err != nil || len(b.writes) == 0 {
		return err
	}

	return k.apply(d, b)
}

// batch is one change of the rows.
type batch struct {
	writes       map[string]commit.Write // the last write of each grain
	rows         map[string]string
	count, bytes int
}

func newBatch() *batch { return &batch{writes: map[string]commit.Write{}, rows: map[string]string{}} }

func (b *batch) add(grain string, w commit.Write) {
	b.writes[grain], b.count, b.bytes = w, b.count+1, b.bytes+len(w.Value)
}

func (b *batch) isFull() bool { return b.count >= maxBatchWrites || b.bytes >= maxBatchBytes }

// apply replaces the row of each grain in a batch, and updates the sizes of the groups. It writes all that in one change.
func (k *indexer) apply(d *commit.Derived, b *batch) error {
	sizeDeltas := map[string]int{} // keyed by group

	// change sets or removes a row. Only the rows of entries count for the size of their group.
	change := func(key, value string, delta int) {
		if key != "" {
			b.rows[key] = value
		}

		if rest, ok := strings.CutPrefix(key, entryRow); ok {
			group, _ := protowire.ConsumeString([]byte(rest))
			sizeDeltas[group] += delta
		}
	}

	err := read(d, func(r *reader) {
		for grain, w := range b.writes {
			grainKey := keyOf(grainRow, grain)
			key, value := k.rowOf(grain, w)
			if old := r.first(grainKey); old != key {
				change(old, "", -1)
				change(key, value, +1)
				b.rows[grainKey] = key
			}
		}

		for group, delta := range sizeDeltas {
			if delta == 0 {
				continue
			}

			size := ""
			if n := r.count(group) + delta; n > 0 {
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

// recordFailures records, for examine, whether any rows represent panics or states that cannot be decoded.
func (k *indexer) recordFailures(r *reader) {
	var panicErr, decodeErr error
	if failure := r.panicked(); failure != nil {
		panicErr = failure
	}
	if reason := r.first(undecodableRow); reason != "" {
		decodeErr = errors.New(reason)
	}

	k.panicFailure.Note(panicErr)
	k.decodeFailure.Note(decodeErr)
}

func (k *indexer) examine(f *wire.Findings) {
	k.panicFailure.Report(f, k.warning("a function has panicked, so its pages fail", "Fix the function, or change the state that the cause names"))
	k.decodeFailure.Report(f, k.warning("states cannot be decoded, and are on no page",
		"Deploy a build that reads the state that the cause names, or change that state"))

	if since := k.busySince.Load(); since != nil && time.Since(*since) > slowThreshold {
		warning := k.warning("its stored pages on this silo are behind the states",
			"Wait if the view is new or has changed. Otherwise see whether one of its functions is slow or hangs")
		warning.Since = *since
		f.Trouble(warning)
	}
}

func (o *storedView) warning(problem, next string) wire.Trouble {
	return wire.Trouble{Area: wire.AreaView, Name: o.node.Name, What: problem, Next: next}
}
