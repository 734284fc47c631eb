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

// attemptMonitor looks after attempts of which nothing is heard: a notice may have been lost, or the coordinator may be
// gone. Such an attempt would hold its locks for ever. The monitor asks the coordinator, and never ends an attempt that
// the coordinator knows to run.
type attemptMonitor struct {
	config    *Config
	faults    *faults
	attempts  *attemptTable
	lines     *lines
	life      context.Context
	questions *backoff.Tasks // has a goroutine for each question
}

// run returns when life ends.
func (m *attemptMonitor) run() {
	tick := time.NewTicker(m.config.AskAfter / 2)
	defer tick.Stop()

	age := time.NewTicker(tuning.Get().OverFor)
	defer age.Stop()

	for {
		m.config.Views.Lull.Await(m.life.Done())
		select {
		case <-age.C:
			backoff.Align(age, tuning.Get().OverFor)
			m.attempts.age()
			continue
		case <-m.life.Done():
			m.attempts.close()
			return
		case <-tick.C:
			backoff.Align(tick, m.config.AskAfter/2)
		}

		m.lines.tick()
		silent, missed, wounded := m.attempts.overdue(time.Now().Add(-m.config.AskAfter))
		for a, coordinator := range wounded {
			if !m.faults.forgetWounds.On() {
				m.config.Blocks.Wound(coordinator, a)
			}
		}

		for a, coordinator := range missed {
			m.loseIfGone(a, coordinator)
		}

		for a, coordinator := range silent {
			m.questions.Go(func() { m.askAbout(a, coordinator) })
		}
	}
}

// askAbout asks a coordinator how far an attempt is. A coordinator that does not answer may be alive: a connection can
// be lost at any time, and the attempt's function may be at work.
func (m *attemptMonitor) askAbout(a commit.Attempt, coordinator string) {
	ctx, cancel := context.WithTimeout(m.life, m.config.AskAfter)
	defer cancel()

	n, err := m.config.Blocks.Ask(ctx, coordinator, a)
	m.attempts.answered(a, err == nil)

	switch {
	case m.faults.breakSilent.On():
		m.attempts.tell(link.Notice{Kind: link.NoticeLost, Attempt: a})
	case err == nil:
		m.attempts.tell(n)
	case errors.Is(err, syscall.ECONNREFUSED) && m.isClient(coordinator): // its process has ended: no need to wait
		m.lose(a, coordinator)
	case m.life.Err() == nil:
		m.loseIfGone(a, coordinator)
	}
}

// isClient says whether the membership has no silo at an address.
func (m *attemptMonitor) isClient(addr string) bool {
	t := m.config.Views.Current()
	if t == nil {
		return false
	}

	_, silo := t.At(addr)
	return !silo
}

// loseIfGone gives up an attempt whose coordinator did not answer, if that coordinator is gone. It will submit nothing
// then, and what it has submitted shows in the ledger.
//
// A silo is gone when the newest membership has it as dead. A later incarnation at its address answers for itself. The
// membership has no clients: one is gone when it has given no sign of life for Config.Silence, and has not answered two
// questions.
func (m *attemptMonitor) loseIfGone(a commit.Attempt, coordinator string) {
	silent, missed := m.attempts.silence(a)
	gone := silent > m.config.Silence && missed > 1
	if t := m.config.Views.Current(); t != nil {
		if member, silo := t.At(coordinator); silo {
			gone = !member.Alive()
		}
	}

	if gone || m.faults.breakUnheard.On() {
		m.lose(a, coordinator)
	}
}

// lose frees what an attempt holds here, because its coordinator is gone.
func (m *attemptMonitor) lose(a commit.Attempt, coordinator string) {
	if m.attempts.coordinates(coordinator, a) {
		m.config.Logger.Info("the locks of an atomic block are freed: the node that began it is gone", slog.String("node", coordinator))
	}
	m.attempts.tell(link.Notice{Kind: link.NoticeLost, Attempt: a})
}
