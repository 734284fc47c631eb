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

// With several ledgers, a silo runs Tend, the periodic maintenance, on one goroutine for each ledger that it has a replica of
// (cluster/silo/internal/ledgers). Each tick runs one pass of commit.Recovery. Less often, each ledger other than ledger 0
// compares its clients with those of ledger 0, and forgets the outcomes that exceed the quotas.

// Tend does the periodic maintenance of a ledger in a cluster with several ledgers, whenever this silo leads that ledger. It
// returns when ctx ends.
//
// The silo that routes a transaction may die between its two phases. So at each tick, Recover asks the coordinating ledger of each
// old prepare (a vote to commit that awaits its outcome). That ledger logs an abort unless it has a commit, and Recover finishes
// the prepare accordingly. Settle tells the other ledgers again of the commits that were decided here, so that this ledger can
// forget them. Both only pass on what a coordinating ledger has logged, so a silo that wrongly believes that it leads does no harm.
func (c *Coordinator) Tend(ctx context.Context, number int, replica *commit.Ledger, isLeader func() bool) {
	ledgers := &ledgerClient{leader: c.Leader, ctx: ctx}
	recovery := commit.Recovery{Router: c.router(), Replica: replica}
	type checkpoint struct {
		at  time.Time
		pos uint64
	}

	// When the clients were last compared with ledger 0, and when outcomes were last checked against the quotas.
	lastClientSync := checkpoint{at: time.Now()}
	lastQuotaCheck := checkpoint{at: time.Now()}

	// A ledger without a leader keeps its callers waiting. That must not hold up the recovery of transactions that other ledgers
	// decide.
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
	var recovering [1 + view.MaxLedgers]atomic.Bool
	tick := time.NewTicker(tuning.Get().TendTime)
	defer tick.Stop()

	for {
		if c.Views != nil {
			c.Views.Lull.Await(ctx.Done()) // waits while an in-memory test skips idle time
		}

		select {
		case <-tick.C:
			backoff.Align(tick, tuning.Get().TendTime)
		case <-ctx.Done():
			return
		}

		if overdue := recovery.Overdue(); isLeader() { // a follower tracks overdue prepares too, so that it need not start from scratch when it is elected
			for target, inquiries := range overdue {
				mutations.Pause("commit/prepare-recovered")
				start(&recovering[uint(target)%uint(len(recovering))], func() { recovery.Recover(ledgers, map[int][]commit.Command{target: inquiries}) })
			}
			start(&settling, func() { recovery.Settle(ledgers) })
		}

		if number == 0 || time.Since(lastClientSync.at) < tuning.Get().FollowTime {
			continue
		}

		now := checkpoint{time.Now(), replica.Pos()}
		if isLeader() {
			// localCommands brings this ledger's clients up to date. ledgerZeroCommands tells ledger 0 which clients were active
			// here, so that it keeps them.
			localCommands, ledgerZeroCommands := replica.Follow(c.Replica, lastClientSync.pos)
			ledgers.send(number, localCommands)
			ledgers.send(0, ledgerZeroCommands)
		}

		lastClientSync = now
		if now.at.Sub(lastQuotaCheck.at) < tuning.Get().QuietTime {
			continue
		}

		if isLeader() && lastQuotaCheck.pos > 0 {
			// Surplus forgets outcomes of clients that had no entry after lastQuotaCheck.pos, and Excess those of principals that
			// exceed their quota. Only ledger 0 may end a client number, so each commit.End is left out.
			forget := append(replica.Surplus(lastQuotaCheck.pos, commit.KeptQuiet, commit.KeptForQuiet), replica.Excess(c.Replica, commit.KeptForOwner)...)
			ledgers.send(number, slices.DeleteFunc(forget, func(c commit.Command) bool {
				_, isEnd := c.(commit.End)
				return isEnd
			}))
		}

		lastQuotaCheck = now
	}
}

// send appends commands to a ledger and ignores errors. Lost commands are sent again at a later tick.
func (l *ledgerClient) send(ledger int, commands []commit.Command) {
	for chunk := range slices.Chunk(commands, 2048) {
		l.Ask(commit.Request{Ledger: ledger, Commands: chunk})
	}
}
