package host

import (
	"context"
	"errors"
	"log/slog"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// attemptMonitor handles attempts that have not been heard from: the coordinator's notice of the outcome may have been lost, or
// the coordinator may be dead. Such an attempt would hold its locks forever. The monitor queries the coordinator, and never ends
// an attempt that the coordinator reports as running.
type attemptMonitor struct {
	config     *Config
	faults     *faults
	attempts   *attemptTable
	planQueues *planQueues
	lifeCtx    context.Context
	queries    *backoff.Tasks // has a goroutine for each query
}

// run checks the attempts periodically, until lifeCtx ends.
func (m *attemptMonitor) run() {
	tick := time.NewTicker(m.config.AskAfter / 2)
	defer tick.Stop()

	expiryTicker := time.NewTicker(tuning.Get().OverFor) // OverFor is how long aborted attempts are remembered
	defer expiryTicker.Stop()

	for {
		// This blocks only while a test is skipping idle periodic work.
		m.config.Views.Lull.Await(m.lifeCtx.Done())
		select {
		case <-expiryTicker.C:
			backoff.Align(expiryTicker, tuning.Get().OverFor)
			m.attempts.expire()
			continue
		case <-m.lifeCtx.Done():
			m.attempts.close()
			return
		case <-tick.C:
			backoff.Align(tick, m.config.AskAfter/2)
		}

		m.planQueues.tick()
		silent, missed, wounded := m.attempts.overdue(time.Now().Add(-m.config.AskAfter))
		// Repeat the requests to abort the attempts that block older transactions (wound-wait).
		for a, coordinator := range wounded {
			if !m.faults.forgetWounds.On() {
				m.config.Blocks.Wound(coordinator, a)
			}
		}

		for a, coordinator := range missed {
			m.markLostIfDead(a, coordinator)
		}

		for a, coordinator := range silent {
			m.queries.Go(func() { m.queryCoordinator(a, coordinator) })
		}
	}
}

// queryCoordinator queries a coordinator for the status of an attempt. A coordinator that does not answer may be alive: a
// connection can be lost at any time, and the attempt's function may still be running.
func (m *attemptMonitor) queryCoordinator(a commit.Attempt, coordinator string) {
	ctx, cancel := context.WithTimeout(m.lifeCtx, m.config.AskAfter)
	defer cancel()

	n, err := m.config.Blocks.Ask(ctx, coordinator, a)
	m.attempts.noteQueryResult(a, err == nil)

	switch {
	case m.faults.lostIfSilent.On():
		m.attempts.handleNotice(link.Notice{Kind: link.NoticeLost, Attempt: a})
	case err == nil:
		m.attempts.handleNotice(n)
	case errors.Is(err, syscall.ECONNREFUSED) && m.isClient(coordinator): // its process has ended: no need to wait
		m.markLost(a, coordinator)
	case m.lifeCtx.Err() == nil:
		m.markLostIfDead(a, coordinator)
	}
}

// isClient reports whether the membership has no silo at an address.
func (m *attemptMonitor) isClient(addr string) bool {
	t := m.config.Views.Current()
	if t == nil {
		return false
	}

	_, silo := t.At(addr)
	return !silo
}

// markLostIfDead abandons an attempt whose coordinator did not answer, if that coordinator is dead. Such a coordinator will
// submit nothing more, and anything that it has already submitted shows up in the ledger.
//
// A silo counts as dead when the newest membership lists it so. A later incarnation at its address answers the query itself.
// Clients are not in the membership: a client counts as dead when it has not been heard from for Config.Silence, and has left two
// queries unanswered.
func (m *attemptMonitor) markLostIfDead(a commit.Attempt, coordinator string) {
	silent, missed := m.attempts.silence(a)
	isDead := silent > m.config.Silence && missed > 1
	if t := m.config.Views.Current(); t != nil {
		if member, silo := t.At(coordinator); silo {
			isDead = !member.Alive()
		}
	}

	if isDead || m.faults.lostIfNoAnswer.On() {
		m.markLost(a, coordinator)
	}
}

// markLost releases everything that an attempt holds here, because its coordinator is dead.
func (m *attemptMonitor) markLost(a commit.Attempt, coordinator string) {
	if m.attempts.coordinates(coordinator, a) {
		m.config.Logger.Info("the locks of a transaction are freed: the node that began it is gone", slog.String("node", coordinator))
	}
	m.attempts.handleNotice(link.Notice{Kind: link.NoticeLost, Attempt: a})
}
