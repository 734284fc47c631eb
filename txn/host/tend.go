package host

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// With several ledgers, a silo runs Tend on one goroutine for each ledger that it has a replica of
// (cluster/silo/internal/ledgers). Each tick does a round of commit.Recovery. Less often, a ledger after ledger 0 compares
// its clients with ledger 0, and forgets the outcomes that are over the quotas. A home is the coordinating ledger of a
// block.

// Tend does the work of a ledger's leader in a cluster with several, whenever this silo leads it. It returns when ctx ends.
//
// The silo that routes a block may die between its two phases. So at each tick, Recover asks the home of each old prepare,
// which logs an abort unless it has a commit, and finishes the prepare accordingly. Settle tells the other ledgers again of
// the commits that were decided here, so that this ledger can forget them. Both only pass on what a home has logged, so a
// silo that wrongly believes to lead does no harm.
func (c *Coordinator) Tend(ctx context.Context, number int, replica *commit.Ledger, leads func() bool) {
	via := &logs{leader: c.Leader, ctx: ctx}
	recovery := commit.Recovery{Router: c.router(), Replica: replica}
	type mark struct {
		at  time.Time
		pos uint64
	}

	// When the clients were last compared with ledger 0, and when outcomes were last checked against the quotas.
	followed := mark{at: time.Now()}
	quiet := mark{at: time.Now()}

	// A ledger without a leader keeps its askers waiting. That must not hold up the recovery of blocks that other ledgers decide.
	var tasks sync.WaitGroup
	defer tasks.Wait()

	start := func(busy *atomic.Bool, task func()) {
		if !busy.Swap(true) {
			tasks.Go(func() {
				defer busy.Store(false)
				task()
			})
		}
	}

	var settling atomic.Bool
	var asking [1 + view.MaxLedgers]atomic.Bool
	tick := time.NewTicker(tuning.Get().TendTime)
	defer tick.Stop()

	for {
		if c.Views != nil {
			c.Views.Lull.Await(ctx.Done())
		}

		select {
		case <-tick.C:
			backoff.Align(tick, tuning.Get().TendTime)
		case <-ctx.Done():
			return
		}

		if overdue := recovery.Overdue(); leads() { // a follower counts too, so that it need not begin anew when it is elected
			for home, questions := range overdue {
				mutations.Pause("commit/prepare-recovered")
				start(&asking[uint(home)%uint(len(asking))], func() { recovery.Recover(via, map[int][]commit.Command{home: questions}) })
			}
			start(&settling, func() { recovery.Settle(via) })
		}

		if number == 0 || time.Since(followed.at) < tuning.Get().FollowTime {
			continue
		}

		now := mark{time.Now(), replica.Pos()}
		if leads() {
			// here brings this ledger's clients up to date. there tells ledger 0 which clients were active here, so that it
			// keeps them.
			here, there := replica.Follow(c.Replica, followed.pos)
			via.send(number, here)
			via.send(0, there)
		}

		followed = now
		if now.at.Sub(quiet.at) < tuning.Get().QuietTime {
			continue
		}

		if leads() && quiet.pos > 0 {
			// Surplus forgets outcomes of clients that had no entry after quiet.pos, and Excess those of principals that take
			// too much. Only ledger 0 may end a client number, so each commit.End is left out.
			forget := append(replica.Surplus(quiet.pos, commit.KeptQuiet, commit.KeptForQuiet), replica.Excess(c.Replica, commit.KeptForOwner)...)
			via.send(number, slices.DeleteFunc(forget, func(c commit.Command) bool {
				_, ends := c.(commit.End)
				return ends
			}))
		}

		quiet = now
	}
}

// send appends commands that are sent again the next time, if they are lost.
func (l *logs) send(ledger int, commands []commit.Command) {
	for some := range slices.Chunk(commands, 2048) {
		l.Ask(commit.Request{Ledger: ledger, Commands: some})
	}
}
