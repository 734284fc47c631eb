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
	"github.com/martinelli-go/martinelli/txn/host"
)

// This file is the source of reminders in a cluster whose ledgers 1 to n keep the reminders of their own grains. A silo may
// have no replica of those, so it reads at their leaders. One goroutine for each ledger (follow) asks which grains were
// written, and passes that on as news. The service's loop calls load and list. remote also wraps Config.Holds and
// Config.View, so that the loss or return of a ledger looks like a change of the membership to the rest of the service.

// readTimeout is how long a ledger may take to answer. That is longer than an election.
const readTimeout = 4 * time.Second

// A read that fails holds up the service's loop. If that happens again within steady after a ledger is back, the ledger stays
// lost for a time that doubles, up to longestLoss.
const steady, longestLoss = 30 * time.Second, time.Minute

// remote is the source if view.Ledgers.Whole is set.
//
// A ledger that does not answer counts as lost, so that it holds up no other. holds is then false for its grains, as if this
// silo did not serve them. When it answers again, the service reads them as after a change of the membership.
type remote struct {
	Config     // with the silo's own Holds and View
	life       context.Context
	noteChange func(wire.ID)
	ledgers    []followedLedger // from ledger 1
}

// followedLedger is what remote knows of one ledger.
type followedLedger struct {
	number  int
	epoch   atomic.Uint64 // grows. It is even while the ledger is lost, as at first
	told    atomic.Uint64 // the service has heard of all writes up to this position
	cache   prefetchCache
	failing wire.Failing
	gap     atomic.Bool // news were missed, and the service has not asked yet
	stalled atomic.Bool // a list or load has failed

	// Only follow uses these.
	regained time.Time
	stalls   int // in a row
}

// penalty returns how long a lost ledger is left alone. That is 0 unless it has held up the service's loop twice or more in
// a row.
func (l *followedLedger) penalty() time.Duration {
	if !l.stalled.Swap(false) {
		return 0
	}

	l.stalls++
	if l.stalls == 1 {
		return 0
	}

	return backoff.Doubled(readTimeout, l.stalls-2, longestLoss)
}

func (l *followedLedger) isLost() bool { return l.epoch.Load()%2 == 0 }

var errLost = errors.New("the ledger of the grain does not answer")

// followLedgers gives the service a remote source.
func (s *Service) followLedgers(count int) {
	r := &remote{Config: s.Config, life: s.life, noteChange: s.noteChange, ledgers: make([]followedLedger, count)}
	s.source, s.Holds, s.View = r, r.holds, r.view

	for i := range r.ledgers {
		r.ledgers[i].number = i + 1
		s.running.Go(func() { r.follow(&r.ledgers[i]) })
	}
}

func (r *remote) of(grain wire.ID) *followedLedger { return &r.ledgers[r.Blocks.KeeperOf(grain)-1] }

func (r *remote) choosesSlot(grain wire.ID) bool {
	k := r.Kinds[grain.Kind()].Grain()
	return k != nil && k.ChoosesSlot()
}

// holds is Config.Holds for the service: it is false for the grains of a lost ledger. Grains that have chosen their slot
// share its progress, and may be in any ledger. So for those it is false while any ledger is lost.
func (r *remote) holds(grain wire.ID) (view.Grant, bool) {
	g, ok := r.Holds(grain)
	if ok && r.choosesSlot(grain) {
		ok = !r.lacksLedger()
	}
	return g, ok && !r.of(grain).isLost()
}

func (r *remote) lacksLedger() bool {
	for i := range r.ledgers {
		if r.ledgers[i].isLost() {
			return true
		}
	}

	return false
}

// view is Config.View for the service. It also changes whenever a ledger is lost or regained.
func (r *remote) view() uint64 {
	sum := r.View()
	for i := range r.ledgers {
		sum += r.ledgers[i].epoch.Load()
	}
	return sum
}

// lose marks a ledger as lost, after a read that has failed.
func (r *remote) lose(l *followedLedger, err error) {
	l.failing.Note(err)
	if epoch := l.epoch.Load(); epoch%2 == 1 && l.epoch.CompareAndSwap(epoch, epoch+1) {
		l.cache.clear() // the service's loop sees the new view within flushEvery
	}
}

// stall is lose for a read that the service has waited for.
func (r *remote) stall(l *followedLedger, err error) {
	l.stalled.Store(true)
	r.lose(l, err)
}

// miss has the service read the grains of a ledger anew. The zero ID makes the loop call missed, and read all lists again.
func (r *remote) miss(l *followedLedger) {
	l.gap.Store(true)
	r.noteChange(wire.ID{})
}

// missed implements source. It selects the grains of the ledgers for which miss was called since the last time.
func (r *remote) missed() func(wire.ID) bool {
	gaps := make([]bool, len(r.ledgers))
	for i := range gaps {
		gaps[i] = r.ledgers[i].gap.Swap(false)
	}
	return func(grain wire.ID) bool { return gaps[r.of(grain).number-1] }
}

// causePosition implements source. Work that another ledger has stored does not say when ledger 0 has decided its transaction.
func (*remote) causePosition() uint64 { return 0 }

func (r *remote) read(ctx context.Context, l *followedLedger, q link.ReadRequest) (link.ReadReply, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return r.Blocks.Read(ctx, l.number, q)
}

// follow passes on the news of a ledger until the service stops.
func (r *remote) follow(l *followedLedger) {
	var pace questionPace
	for r.life.Err() == nil {
		step := r.readNews
		if l.isLost() {
			backoff.Sleep(r.life, l.penalty())
			step = r.regain
		} else if time.Since(l.regained) > steady {
			l.stalls = 0
		}

		pos, err := step(l)
		pause := pace.next(time.Now(), tuning.Get().FollowPause)
		if err == nil {
			l.told.Store(pos)
		} else if r.life.Err() == nil { // Stop still notes what was delivered
			r.lose(l, err)
			pause = soonest
		}

		backoff.Sleep(r.life, pause)
		r.Views.Lull.Await(r.life.Done())
	}
}

// questionBurst is how many questions may follow each other at once after a quiet time. Each step of a lone saga needs one.
const questionBurst = 16

// questionPace is a token bucket for the questions to one ledger. The zero value is full.
type questionPace struct{ due time.Time }

// next returns the pause before the next question, so that they are interval apart on average.
func (p *questionPace) next(now time.Time, interval time.Duration) time.Duration {
	if earliest := now.Add(-questionBurst * interval); p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(interval)

	return max(p.due.Sub(now), 0)
}

// regain has the service read a lost ledger anew, as of the position that it returns or later.
func (r *remote) regain(l *followedLedger) (uint64, error) {
	ctx, cancel := context.WithTimeout(r.life, readTimeout)
	defer cancel()

	pos, err := r.Blocks.Position(ctx, l.number)
	if err == nil {
		l.cache.clear()
		l.regained = time.Now()
		if l.stalls > 1 { // a position does not show that reads work
			l.failing.NoteFor(l.failing.Err(), steady)
		} else {
			l.failing.Note(nil)
		}

		faults.Pause("reminders/ledger-regained")
		l.epoch.Add(1)
		r.miss(l)
	}

	return pos, err
}

// readNews passes on the news up to the position that it returns. The leader waits up to a second for some. It answers Lost
// if it no longer remembers the writes since l.told. If there are no news, a cache that no load has used since the last such
// answer is cleared.
func (r *remote) readNews(l *followedLedger) (uint64, error) {
	reply, err := r.read(r.life, l, link.ReadRequest{News: true, Since: l.told.Load()})
	if len(reply.States) > 0 {
		return reply.Position, r.passOnNews(l, reply.States)
	}

	if used := l.cache.used.Swap(false); !used || reply.Lost || err != nil {
		l.cache.clear()
	}

	if reply.Lost {
		faults.Probe("reminders/news-missed")
		r.miss(l)
	}

	return reply.Position, err
}

// catchUp returns when the service has heard of all that was committed before the call. A block may be committed in one
// ledger while it is only prepared in the grain's. So catchUp fails while a ledger is lost, because that may come back with
// such a prepare.
func (r *remote) catchUp(ctx context.Context) error {
	if r.lacksLedger() {
		return errLost
	}

	var asking errgroup.Group
	for i := range r.ledgers {
		asking.Go(func() error { return r.catchUpWith(ctx, &r.ledgers[i]) })
	}

	return asking.Wait()
}

// catchUpWith is catchUp for one ledger. A read with Await returns a position after the prepares that write reminders now.
// catchUpWith then waits until follow has passed on the news up to there.
func (r *remote) catchUpWith(ctx context.Context, l *followedLedger) error {
	if _, err := r.Blocks.Position(ctx, l.number); err != nil { // the next read is not behind it
		return err
	}

	reply, err := r.read(ctx, l, link.ReadRequest{Await: true})
	for ; err == nil && l.told.Load() < reply.Position; err = ctx.Err() {
		r.Views.Lull.Nudge()
		backoff.Sleep(ctx, soonest)
	}

	return err
}

// passOnNews drops the cached records of the grains that were written, and tells the service of those grains.
func (r *remote) passOnNews(l *followedLedger, written []link.Stored) error {
	grains := make([]wire.ID, len(written))
	for i, w := range written {
		grains[i] = w.Key.Grain
	}

	l.cache.outdate(grains)
	if err := r.expect(grains); err != nil {
		return err
	}

	for _, grain := range grains {
		r.noteChange(grain)
	}

	return nil
}

// expect prepares for loading some grains, before the service hears of them. Holds needs the slots that they have chosen.
// Those are in ledger 0, so expect catches up with this silo's replica if that lacks one.
func (r *remote) expect(grains []wire.ID) error {
	directory := host.Directory{Blocks: r.Blocks, Ledger: r.Ledger, Applied: r.Applied}
	unplaced := func(grain wire.ID) bool {
		if !r.choosesSlot(grain) {
			return false
		}
		_, found := directory.Find(grain)
		return !found
	}
	if slices.ContainsFunc(grains, unplaced) {
		ctx, cancel := context.WithTimeout(r.life, readTimeout)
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
		if _, here := r.Holds(grain); here {
			r.of(grain).cache.expect(grain)
		}
	}
}

func (r *remote) load(ctx context.Context, grain wire.ID) (commit.Attempt, []byte, error) {
	l := r.of(grain)
	if l.isLost() {
		return commit.Attempt{}, nil, errLost
	}

	stored, err := l.cache.load(grain, func(keys []commit.StateKey) ([]link.Stored, error) {
		reply, err := r.read(ctx, l, link.ReadRequest{Keys: keys})
		return reply.States, err
	})
	if err != nil && (ctx.Err() == nil || r.life.Err() != nil) { // else a hand-over has run out of time
		r.stall(l, err)
	}

	return stored.Version, stored.Value, err
}

// list merges the pages of the ledgers that answer. The page may be short, and have more after it.
func (r *remote) list(q commit.ListQuery) (page commit.ListPage, _ error) {
	if r.Kinds[q.Kind].Grain() == nil {
		return page, nil
	}

	size := q.Size
	parts := make([]commit.ListPage, len(r.ledgers))

	// Each ledger is asked for about twice its share of the page.
	q.Size = min(size, 2*size/len(parts)+1)
	var asking sync.WaitGroup
	for i := range parts {
		if l := &r.ledgers[i]; !l.isLost() {
			asking.Go(func() {
				part, err := r.listAt(l, q)
				if err != nil {
					r.stall(l, err)
					return
				}

				parts[i] = part
			})
		}
	}

	asking.Wait()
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
	reply, err := r.read(r.life, l, link.ReadRequest{List: q.Append(nil)})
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

// keeps says whether a grain has a reminder. It knows all changes that were answered before the call.
func (r *remote) keeps(ctx context.Context, grain wire.ID, id uint64) (bool, error) {
	value, err := r.Blocks.LoadConfirmed(ctx, remindersOf(grain))
	return err == nil && has(value, id), err
}

func (r *remote) examine(f *wire.Findings) {
	for i := range r.ledgers {
		r.ledgers[i].failing.Report(f, wire.Trouble{
			Area: wire.AreaReminder, Name: fmt.Sprint("ledger ", i+1), What: "the ledger does not answer, so its ticks, durable calls and sagas wait",
			Next: "See with siloctl status whether it has a leader",
		})
	}
}
