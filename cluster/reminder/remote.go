package reminder

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file is the source of reminders in a cluster whose ledgers 1 to n keep the reminders of their own grains. A silo may have
// no replica of those, so it reads at their leaders. One goroutine for each ledger (follow) asks which grains were written, and
// forwards the answer as change notifications. The service's loop calls load and list. remote also wraps Config.Holds and
// Config.View, so that it looks like a membership change to the rest of the service when a ledger becomes unavailable, or available
// again.
//
// The service is the reminder Service. Config.Holds reports whether this silo serves a grain, and Config.Blocks is the transaction
// coordinator. Its method KeeperOf returns the ledger that stores a grain's reminders.

// readTimeout is how long a ledger may take to answer. That is longer than an election.
const readTimeout = 4 * time.Second

// A failing read blocks the service's loop. If that happens again within stableTime after a ledger has become available, the
// ledger stays unavailable for a time that doubles, up to maxLedgerBackoff.
const stableTime, maxLedgerBackoff = 30 * time.Second, time.Minute

// remote is the source if the reminders are sharded (view.Ledgers.Whole).
//
// A ledger that does not answer counts as unavailable, so that it does not delay the others. holds is then false for its grains,
// as if this silo did not serve them. When it answers again, the service reads them as after a membership change.
type remote struct {
	Config       // with the silo's own Holds and View
	lifetime     context.Context
	reportChange func(wire.ID)
	ledgers      []followedLedger // from ledger 1
}

// followedLedger is what remote knows of one ledger.
type followedLedger struct {
	number      int
	epoch       atomic.Uint64 // grows when the ledger's availability changes; an even value means unavailable, as it is initially
	reportedPos atomic.Uint64 // the service was notified of all writes up to this position
	cache       prefetchCache
	failing     wire.Failing
	gap         atomic.Bool // changes were missed, and the service has not called missed since
	stalled     atomic.Bool // a call of list or load has failed

	// Only follow uses these.
	resumedAt time.Time
	stalls    int // consecutive stalls
}

// retryBackoff returns how long an unavailable ledger is not contacted. That is 0 unless it has blocked the service's loop twice
// or more in a row.
func (l *followedLedger) retryBackoff() time.Duration {
	if !l.stalled.Swap(false) {
		return 0
	}

	l.stalls++
	if l.stalls == 1 {
		return 0
	}

	return backoff.Doubled(readTimeout, l.stalls-2, maxLedgerBackoff)
}

func (l *followedLedger) isUnavailable() bool { return l.epoch.Load()%2 == 0 }

var errUnavailable = errors.New("the ledger of the grain does not answer")

// followLedgers gives the service a remote source.
func (s *Service) followLedgers(count int) {
	r := &remote{Config: s.Config, lifetime: s.lifetime, reportChange: s.reportChange, ledgers: make([]followedLedger, count)}
	s.source, s.Holds, s.View = r, r.holds, r.view

	for i := range r.ledgers {
		r.ledgers[i].number = i + 1
		s.running.Go(func() { r.follow(&r.ledgers[i]) })
	}
}

func (r *remote) ledgerOf(grain wire.ID) *followedLedger {
	return &r.ledgers[r.Blocks.KeeperOf(grain)-1]
}

func (r *remote) choosesSlot(grain wire.ID) bool {
	k := r.Kinds[grain.Kind()].Grain()
	return k != nil && k.ChoosesSlot()
}

// holds is Config.Holds for the service: it is false for the grains of an unavailable ledger. For some kinds, a grain's first call
// chooses its slot (wire.KindOptions.ChoosesSlot). The grains of such a slot share its record of delivered ticks, and may be in
// any ledger. So for those it is false while any ledger is unavailable.
func (r *remote) holds(grain wire.ID) (view.Grant, bool) {
	g, ok := r.Holds(grain)
	if ok && r.choosesSlot(grain) {
		ok = !r.hasUnavailableLedger()
	}
	return g, ok && !r.ledgerOf(grain).isUnavailable()
}

func (r *remote) hasUnavailableLedger() bool {
	for i := range r.ledgers {
		if r.ledgers[i].isUnavailable() {
			return true
		}
	}

	return false
}

// view is Config.View for the service. It also changes whenever a ledger becomes unavailable or available.
func (r *remote) view() uint64 {
	sum := r.View()
	for i := range r.ledgers {
		sum += r.ledgers[i].epoch.Load()
	}
	return sum
}

// markUnavailable marks a ledger as unavailable, after a read that has failed.
func (r *remote) markUnavailable(l *followedLedger, err error) {
	l.failing.Note(err)
	if epoch := l.epoch.Load(); epoch%2 == 1 && l.epoch.CompareAndSwap(epoch, epoch+1) {
		l.cache.clear() // the service's loop sees the new view within flushEvery
	}
}

// markStalled is markUnavailable for a read that the service has waited for.
func (r *remote) markStalled(l *followedLedger, err error) {
	l.stalled.Store(true)
	r.markUnavailable(l, err)
}

// reportGap makes the service reload the grains of a ledger. The zero ID makes the loop call missed, and read all indexes again.
func (r *remote) reportGap(l *followedLedger) {
	l.gap.Store(true)
	r.reportChange(wire.ID{})
}

// missed implements source. It selects the grains of the ledgers for which reportGap was called since the previous call.
func (r *remote) missed() func(wire.ID) bool {
	gaps := make([]bool, len(r.ledgers))
	for i := range gaps {
		gaps[i] = r.ledgers[i].gap.Swap(false)
	}
	return func(grain wire.ID) bool { return gaps[r.ledgerOf(grain).number-1] }
}

// commitPosition implements source. Work that is stored in another ledger does not reveal when ledger 0 decided its transaction.
func (*remote) commitPosition() uint64 { return 0 }

func (r *remote) read(ctx context.Context, l *followedLedger, q link.ReadRequest) (link.ReadReply, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return r.Blocks.Read(ctx, l.number, q)
}

// follow forwards the changes of a ledger until the service stops.
func (r *remote) follow(l *followedLedger) {
	var limiter pollLimiter
	for r.lifetime.Err() == nil {
		step := r.readChanges
		if l.isUnavailable() {
			backoff.Sleep(r.lifetime, l.retryBackoff())
			step = r.resumeLedger
		} else if time.Since(l.resumedAt) > stableTime {
			l.stalls = 0
		}

		pos, err := step(l)
		delay := limiter.next(time.Now(), tuning.Get().FollowPause)
		if err == nil {
			l.reportedPos.Store(pos)
		} else if r.lifetime.Err() == nil { // during shutdown the ledger is not marked as unavailable, because Stop still writes the progress
			r.markUnavailable(l, err)
			delay = minBackoff
		}

		backoff.Sleep(r.lifetime, delay)
		r.Views.Lull.Await(r.lifetime.Done())
	}
}

// pollBurst is how many polls may follow each other without delay after an idle period. When only one saga is running, each of
// its steps needs one poll.
const pollBurst = 16

// pollLimiter is a token bucket for the polls of one ledger. The zero value is full.
type pollLimiter struct{ due time.Time }

// next returns the delay before the next poll, so that polls are interval apart on average.
func (p *pollLimiter) next(now time.Time, interval time.Duration) time.Duration {
	if earliest := now.Add(-pollBurst * interval); p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(interval)

	return max(p.due.Sub(now), 0)
}

// resumeLedger makes the service reload a ledger that was unavailable, as of the returned position or later.
func (r *remote) resumeLedger(l *followedLedger) (uint64, error) {
	ctx, cancel := context.WithTimeout(r.lifetime, readTimeout)
	defer cancel()

	pos, err := r.Blocks.Position(ctx, l.number)
	if err == nil {
		l.cache.clear()
		l.resumedAt = time.Now()
		if l.stalls > 1 { // getting a position does not prove that reads work, so keep the health warning
			l.failing.NoteFor(l.failing.Err(), stableTime)
		} else {
			l.failing.Note(nil)
		}

		faults.Pause("reminders/ledger-regained")
		l.epoch.Add(1)
		r.reportGap(l)
	}

	return pos, err
}

// readChanges forwards the changes up to the position that it returns. A request with News set is a long poll: the leader waits up
// to a second for changes. It answers Lost if it no longer remembers the writes since l.reportedPos. If there are no changes, the
// cache is cleared unless a load has used it since the previous such answer.
func (r *remote) readChanges(l *followedLedger) (uint64, error) {
	reply, err := r.read(r.lifetime, l, link.ReadRequest{News: true, Since: l.reportedPos.Load()})
	if len(reply.States) > 0 {
		return reply.Position, r.forwardChanges(l, reply.States)
	}

	if used := l.cache.used.Swap(false); !used || reply.Lost || err != nil {
		l.cache.clear()
	}

	if reply.Lost {
		faults.Probe("reminders/news-missed")
		r.reportGap(l)
	}

	return reply.Position, err
}

// catchUp returns once the service has been notified of everything that was committed before the call. A transaction may be
// committed in one ledger while it is only prepared (the first phase of two-phase commit) in the grain's ledger. So catchUp fails
// while a ledger is unavailable, because that ledger may come back with such a prepare.
func (r *remote) catchUp(ctx context.Context) error {
	if r.hasUnavailableLedger() {
		return errUnavailable
	}

	var requests errgroup.Group
	for i := range r.ledgers {
		requests.Go(func() error { return r.catchUpWith(ctx, &r.ledgers[i]) })
	}

	return requests.Wait()
}

// catchUpWith is catchUp for one ledger. A read with Await returns a position after the outcomes of the currently prepared
// transactions that write reminders. catchUpWith then waits until follow has forwarded the changes up to that position.
func (r *remote) catchUpWith(ctx context.Context, l *followedLedger) error {
	if _, err := r.Blocks.Position(ctx, l.number); err != nil { // ensures that the next read is not behind this position
		return err
	}

	reply, err := r.read(ctx, l, link.ReadRequest{Await: true})
	for ; err == nil && l.reportedPos.Load() < reply.Position; err = ctx.Err() {
		r.Views.Lull.Nudge() // ends the idle period of a test, so that follow polls
		backoff.Sleep(ctx, minBackoff)
	}

	return err
}

// forwardChanges drops the cached records of the grains that were written, and notifies the service of those grains.
func (r *remote) forwardChanges(l *followedLedger, written []link.Stored) error {
	grains := make([]wire.ID, len(written))
	for i, w := range written {
		grains[i] = w.Key.Grain
	}

	l.cache.invalidate(grains)
	if err := r.expect(grains); err != nil {
		return err
	}

	for _, grain := range grains {
		r.reportChange(grain)
	}

	return nil
}

// expect prepares for loading some grains, before the service is notified of them. Holds needs the slots that the grains have
// chosen. Those choices are stored in ledger 0, so expect waits for this silo's replica to catch up if it lacks one of them.
func (r *remote) expect(grains []wire.ID) error {
	directory := txnhost.Directory{Blocks: r.Blocks, Ledger: r.Ledger, Applied: r.Applied}
	unplaced := func(grain wire.ID) bool {
		if !r.choosesSlot(grain) {
			return false
		}
		_, found := directory.Find(grain)
		return !found
	}
	if slices.ContainsFunc(grains, unplaced) {
		ctx, cancel := context.WithTimeout(r.lifetime, readTimeout)
		defer cancel()
		if err := directory.CatchUp(ctx); err != nil {
			return fmt.Errorf("ledger 0 has the slots of its grains, and this silo cannot catch up with that: %w", err)
		}
	}

	r.prefetch(grains)
	return nil
}

func (r *remote) prefetch(grains []wire.ID) {
	for _, grain := range grains {
		if _, isLocal := r.Holds(grain); isLocal {
			r.ledgerOf(grain).cache.expect(grain)
		}
	}
}

func (r *remote) load(ctx context.Context, grain wire.ID) (commit.Attempt, []byte, error) {
	l := r.ledgerOf(grain)
	if l.isUnavailable() {
		return commit.Attempt{}, nil, errUnavailable
	}

	stored, err := l.cache.load(grain, func(keys []commit.StateKey) ([]link.Stored, error) {
		reply, err := r.read(ctx, l, link.ReadRequest{Keys: keys})
		return reply.States, err
	})
	if err != nil && (ctx.Err() == nil || r.lifetime.Err() != nil) { // otherwise the caller, which hands over a slot, has merely run out of time
		r.markStalled(l, err)
	}

	return stored.Version, stored.Value, err
}

// list merges the pages of the ledgers that answer. A page may be short even though more rows follow.
func (r *remote) list(q commit.ListQuery) (page commit.ListPage, _ error) {
	if r.Kinds[q.Kind].Grain() == nil {
		return page, nil
	}

	size := q.Size
	parts := make([]commit.ListPage, len(r.ledgers))

	// Each ledger is asked for about twice its share of the page.
	q.Size = min(size, 2*size/len(parts)+1)
	var requests sync.WaitGroup
	for i := range parts {
		if l := &r.ledgers[i]; !l.isUnavailable() {
			requests.Go(func() {
				part, err := r.listAt(l, q)
				if err != nil {
					r.markStalled(l, err)
					return
				}

				parts[i] = part
			})
		}
	}

	requests.Wait()
	for _, part := range parts {
		page.Merge(part, size)
		for _, l := range part.Lengths {
			if i := slices.IndexFunc(page.Lengths, func(o commit.ListLength) bool { return o.List == l.List }); i >= 0 {
				page.Lengths[i].Length += l.Length
			} else {
				page.Lengths = append(page.Lengths, l)
			}
		}
	}

	return page, nil
}

func (r *remote) listAt(l *followedLedger, q commit.ListQuery) (commit.ListPage, error) {
	reply, err := r.read(r.lifetime, l, link.ReadRequest{List: q.Append(nil)})
	if err != nil {
		return commit.ListPage{}, err
	}

	page, err := commit.DecodeListPage(reply.List)
	grains := make([]wire.ID, len(page.States))
	for i, listed := range page.States {
		grains[i] = wire.NewID(q.Kind, listed.Key)
	}

	return page, errors.Join(err, r.expect(grains))
}

// isStored reports whether a grain has the reminder with this ID. It sees all changes that were acknowledged before the call.
func (r *remote) isStored(ctx context.Context, grain wire.ID, id uint64) (bool, error) {
	value, err := r.Blocks.LoadConfirmed(ctx, remindersOf(grain))
	return err == nil && hasReminder(value, id), err
}

func (r *remote) examine(f *wire.Findings) {
	for i := range r.ledgers {
		r.ledgers[i].failing.Report(f, wire.Trouble{
			Area: wire.AreaReminder, Name: fmt.Sprint("ledger ", i+1), What: "the ledger does not answer, so its ticks, durable calls and sagas wait",
			Next: "See with siloctl status whether it has a leader",
		})
	}
}
