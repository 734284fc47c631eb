package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// presence is which attempts of blocks have been at which activations of this silo, and what they did
// there, until their outcome is known.
type attemptTable struct {
	mu       sync.Mutex
	attempts map[commit.Attempt]*attempt
	// over has the addresses of the coordinators of the last attempts that were aborted: a call may arrive after the news
	// of its attempt's end, and must not take what nobody would release.
	over        link.Ended[string]
	closed      bool // the host has ended: no attempt is let in
	cachedBytes int  // what the attempts take of givenBytes

	spare []*attempt // cleared, and used again while they are in the processor's caches
}

// maxSpareAttempts bounds presence.spare.
const maxSpareAttempts = 256

type attempt struct {
	coordinator string
	visits      []*visit
	first       visit // room for the first of them
	room        [2]*visit
	planned     bool // it may have places in lines
	submitted   bool
	wounded     bool      // an older block needs what it holds here
	asked       bool      // a question about it is on its way to its coordinator
	heard       time.Time // when it, or its coordinator, gave the last sign of life
	missed      int       // so many questions since then were not answered

	snapshot *snapshotReads // nil unless it has read without a lock
}

// visit is what one attempt did at one activation.
type visit struct {
	at       *activation
	record   commit.Record
	reported bool
}

// expect notes an attempt that may be wounded here though it has visited no grain.
func (p *attemptTable) expect(a commit.Attempt, coordinator string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.get(a, coordinator)
}

// plans notes an attempt that has places in lines. It returns false if the attempt is over.
func (p *attemptTable) plans(a commit.Attempt, coordinator string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isOver(a, coordinator) || p.closed {
		return false
	}
	p.get(a, coordinator).planned = true
	return true
}

func (p *attemptTable) isOver(a commit.Attempt, coordinator string) bool {
	by, over := p.over.Get(a)
	return over && by == coordinator
}

func (p *attemptTable) get(a commit.Attempt, coordinator string) *attempt {
	at := p.attempts[a]
	if at == nil {
		if last := len(p.spare) - 1; last >= 0 {
			at, p.spare = p.spare[last], p.spare[:last]
		} else {
			at = new(attempt)
		}
		at.coordinator, at.heard, at.visits = coordinator, time.Now(), at.room[:0]
		p.attempts[a] = at
	}
	return at
}

// join notes that an attempt is about to run at an activation, or to wait for it; errOver: it must not.
func (p *attemptTable) join(a commit.Attempt, coordinator string, at *activation) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isOver(a, coordinator) && !at.host.faults.admitLate.On() || p.closed {
		return errOver
	}
	t := p.attempts[a]
	if t == nil {
		t = p.get(a, coordinator)
	} else if coordinator != at.host.Addr {
		t.heard, t.missed = time.Now(), 0
	}
	p.visit(t, at)
	return nil
}

// Over notes that the coordinator at that address has aborted an attempt.
func (h *Host) Over(coordinator string, a commit.Attempt) {
	p := &h.attempts
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.over.Get(a); !known {
		p.over.Put(a, coordinator)
	}
}

func (p *attemptTable) age() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.over.Age()
	now := time.Now()
	for _, t := range p.attempts {
		p.evict(t, func(v commit.Loaded) bool { return !now.Before(v.Until) })
	}
}

func (p *attemptTable) visit(t *attempt, at *activation) *visit {
	for _, v := range t.visits {
		if v.at == at {
			return v
		}
	}
	// Of an attempt that was taken for lost and comes back, what it did before is forgotten: its coordinator sees
	// that by the number.
	number := at.host.epoch
	if !at.host.faults.oneStay.On() {
		number += uint64(at.host.number(at.shard))
		at.host.shards[at.shard].visits.Add(1)
	}
	v := &t.first
	if len(t.visits) > 0 {
		v = new(visit)
	}
	*v = visit{at: at, record: commit.Record{Participant: commit.Participant{Node: at.host.Addr, Grain: at.participant(number), Activation: number}}}
	t.visits = append(t.visits, v)
	return v
}

var (
	// errOver: what an attempt does here counts no more, and what it did here before may be lost.
	errOver = fmt.Errorf("the atomic block's attempt is over here: %w", wire.ErrAborted)
	// errTwoVersions: the attempt has seen another version of the state, and may have computed something from it.
	errTwoVersions = fmt.Errorf("the state has changed under the atomic block: %w", wire.ErrAborted)
)

// change changes the record of an attempt that is here; one that has ended meanwhile is left alone: errOver.
func (p *attemptTable) change(a commit.Attempt, at *activation, do func(*commit.Record) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.attempts[a]
	if t == nil {
		return errOver
	}
	v := p.visit(t, at)
	v.record.Revision++
	return do(&v.record)
}

// read notes which version of a state the attempt sees. It sees one: that is what the ledger validates.
func (p *attemptTable) read(a commit.Attempt, at *activation, r commit.Read) error {
	return p.change(a, at, func(rec *commit.Record) error {
		for _, had := range rec.Reads {
			switch {
			case had.Key != r.Key:
			case had.Version == r.Version || at.host.faults.readTwice.On():
				return nil
			default:
				return errTwoVersions
			}
		}
		rec.Reads = append(rec.Reads[:len(rec.Reads):len(rec.Reads)], r)
		return nil
	})
}

func (p *attemptTable) wrote(a commit.Attempt, at *activation, w commit.Write) error {
	return p.change(a, at, func(rec *commit.Record) error {
		writes := append([]commit.Write(nil), rec.Writes...) // records that were passed on are not changed
		for i := range writes {
			if writes[i].Key == w.Key {
				writes[i] = w
				rec.Writes = writes
				return nil
			}
		}
		rec.Writes = append(writes, w)
		return nil
	})
}

func (p *attemptTable) operated(a commit.Attempt, at *activation, o commit.Operation) error {
	return p.change(a, at, func(rec *commit.Record) error {
		rec.Ops = append(rec.Ops[:len(rec.Ops):len(rec.Ops)], o)
		return nil
	})
}

// record returns what the attempt did at the activation so far, for its block.
func (p *attemptTable) record(a commit.Attempt, at *activation) (commit.Record, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.attempts[a]; t != nil {
		for _, v := range t.visits {
			if v.at == at {
				v.reported = true
				return v.record, true
			}
		}
	}
	return commit.Record{}, false
}

// wounded notes that an attempt is to be stopped, and returns the address of its coordinator.
func (p *attemptTable) wounded(a commit.Attempt) (coordinator string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.attempts[a]
	if t == nil {
		return "", false
	}
	t.wounded = true
	return t.coordinator, true
}

// Coordinates says whether the coordinator of an attempt that is here is at addr.
func (h *Host) Coordinates(addr string, a commit.Attempt) bool {
	p := &h.attempts
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.attempts[a]
	return t != nil && t.coordinator == addr
}

// Tell takes a coordinator's notice about an attempt, as often as it comes.
func (h *Host) Tell(n link.Notice) {
	p := &h.attempts
	p.mu.Lock()
	t := p.attempts[n.Attempt]
	if t == nil {
		p.mu.Unlock()
		return
	}
	applies, over := true, false
	switch n.Kind {
	case link.NoticeCommitted, link.NoticeAborted, link.NoticeLost:
		delete(p.attempts, n.Attempt)
		p.evict(t, func(commit.Loaded) bool { return true })
		over = true
	default:
		t.heard, t.missed = time.Now(), 0
		applies = n.Kind == link.NoticeSubmitted && !t.submitted
		t.submitted = t.submitted || applies
	}
	leaves := t.planned && (applies || n.Kind == link.NoticeUnplanned)
	t.planned = t.planned && !leaves
	visited := make([]*activation, 0, 8)
	var reads []commit.Read
	for _, v := range t.visits {
		visited = append(visited, v.at)
		if len(n.Stale) > 0 {
			reads = append(reads, v.record.Reads...)
		}
	}
	if over && len(p.spare) < maxSpareAttempts { // nobody uses an attempt without p.mu
		*t = attempt{}
		p.spare = append(p.spare, t)
	}
	p.mu.Unlock()
	forgo := false
	for i := 0; i < len(visited) && applies; i++ {
		forgo = visited[i].applyNotice(n, reads) || forgo
	}
	if leaves {
		h.lines.leave(n.Attempt)
	}
	if forgo {
		h.Blocks.Forgo(n.Attempt)
	}
}

// ask looks after attempts of which nothing is heard: a notice may have been lost, or the coordinator
// may be gone. It never ends an attempt that its coordinator knows to run.
func (h *Host) ask() {
	tick := time.NewTicker(h.AskAfter / 2)
	defer tick.Stop()
	age := time.NewTicker(tuning.Get().OverFor)
	defer age.Stop()
	for {
		h.Views.Lull.Await(h.life.Done())
		select {
		case <-age.C:
			backoff.Align(age, tuning.Get().OverFor)
			h.attempts.age()
			continue
		case <-h.life.Done():
			h.loseAll()
			return
		case <-tick.C:
			backoff.Align(tick, h.AskAfter/2)
		}
		h.lines.tick()
		silent, missed, wounded := h.attempts.overdue(time.Now().Add(-h.AskAfter))
		for a, coordinator := range wounded {
			if !h.faults.forgetWounds.On() {
				h.Blocks.Wound(coordinator, a)
			}
		}
		for a, coordinator := range missed {
			h.loseIfGone(a, coordinator)
		}
		for a, coordinator := range silent {
			h.leaving.Go(func() { h.askAbout(a, coordinator) })
		}
	}
}

// giveUp ends all attempts that are here, when the host has ended: nobody will hear of them, and turns wait for what they
// hold.
func (h *Host) loseAll() {
	p := &h.attempts
	p.mu.Lock()
	p.closed = true
	all := slices.Collect(maps.Keys(p.attempts))
	p.mu.Unlock()
	for _, a := range all {
		h.Tell(link.Notice{Kind: link.NoticeLost, Attempt: a})
	}
}

// overdue returns the attempts of which nothing was heard since that time and that are to be asked about, those whose
// coordinators have not answered, and those that were wounded and are still here: the notice may have been lost. Each
// comes with the address of its coordinator.
func (p *attemptTable) overdue(since time.Time) (silent, missed, wounded map[commit.Attempt]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	silent, missed, wounded = map[commit.Attempt]string{}, map[commit.Attempt]string{}, map[commit.Attempt]string{}
	for a, t := range p.attempts {
		if t.wounded {
			wounded[a] = t.coordinator
		}
		if t.missed > 0 {
			missed[a] = t.coordinator
		}
		if t.heard.Before(since) && !t.asked {
			t.asked = true
			silent[a] = t.coordinator
		}
	}
	return silent, missed, wounded
}

// askAbout asks an attempt's coordinator how far it is. Who does not answer may live: a connection is lost at any
// time, and the attempt's function may be at work.
func (h *Host) askAbout(a commit.Attempt, coordinator string) {
	ctx, cancel := context.WithTimeout(h.life, h.AskAfter)
	defer cancel()
	n, err := h.Blocks.Ask(ctx, coordinator, a)
	h.attempts.answered(a, err == nil)
	switch {
	case h.faults.breakSilent.On():
		h.Tell(link.Notice{Kind: link.NoticeLost, Attempt: a})
	case err == nil:
		h.Tell(n)
	case errors.Is(err, syscall.ECONNREFUSED) && h.isClient(coordinator): // its process has ended: no need to wait
		h.lose(a, coordinator)
	case h.life.Err() == nil:
		h.loseIfGone(a, coordinator)
	}
}

// isClient says whether the view knows no silo at an address.
func (h *Host) isClient(addr string) bool {
	t := h.Views.Current()
	if t == nil {
		return false
	}
	_, silo := t.At(addr)
	return !silo
}

// answered notes what became of a question.
func (p *attemptTable) answered(a commit.Attempt, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.attempts[a]; t != nil {
		t.asked = false
		if !ok {
			t.missed++
		}
	}
}

// loseIfGone gives up an attempt whose coordinator did not answer, if that is no more: it will submit nothing. What it
// had submitted shows in the ledger.
//
// The run of a silo is no more when the newest view has it as dead. Another run at its address answers for itself. Of
// clients no view tells: one is gone when there was no sign of life for Silence, and two questions were not answered.
func (h *Host) loseIfGone(a commit.Attempt, coordinator string) {
	silent, missed := h.attempts.silence(a)
	gone := silent > h.Silence && missed > 1
	if t := h.Views.Current(); t != nil {
		if m, silo := t.At(coordinator); silo {
			gone = !m.Alive()
		}
	}
	if gone || h.faults.breakUnheard.On() {
		h.lose(a, coordinator)
	}
}

// lose frees what an attempt holds here, because its coordinator is gone.
func (h *Host) lose(a commit.Attempt, coordinator string) {
	if h.Coordinates(coordinator, a) {
		h.Logger.Info("the locks of an atomic block are freed: the node that began it is gone", slog.String("node", coordinator))
	}
	h.Tell(link.Notice{Kind: link.NoticeLost, Attempt: a})
}

// silence is for how long nothing was heard of an attempt, nor of its coordinator, and how many questions were not
// answered meanwhile.
func (p *attemptTable) silence(a commit.Attempt) (silent time.Duration, missed int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.attempts[a]; t != nil {
		return time.Since(t.heard), t.missed
	}
	return 0, 0
}
