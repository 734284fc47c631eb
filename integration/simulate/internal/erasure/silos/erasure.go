package silos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// erasure is the task of erasing some kinds of one person's data in all regions. It may take several commands. The lock
// world.mu guards the fields below beganAt.
type erasure struct {
	w         *world
	person    *person
	kinds     []string
	byAccount bool    // the commands are deletions of accounts, and not siloctl erase
	beganAt   int64   // a tick
	busy      *region // the one that was replacing its files when the erasure began, or nil

	principals []*principal
	commands   []*command
	// datedBy is when a command had fixed the time before which sign-ins are refused. It is zero until then.
	datedBy  time.Time
	finished bool
	obstacle error // of the last command
}

// command is one order of the administrator in one region. Its ticks are never until the command has come that far.
type command struct {
	region     *region
	principals []*principal // those whose data it must remove

	beganAt   int64
	purgingAt int64 // the grains have been deleted, and what they store later is the application's mistake
	localAt   int64 // it has reported that the silos of its own region have replaced their files
	globalAt  int64 // all other regions have confirmed too
}

func (c *command) includes(name string) bool {
	return slices.ContainsFunc(c.principals, func(p *principal) bool { return p.name == name })
}

// newErasure chooses what to erase of the person's present principals.
func (p *person) newErasure(busy *region) *erasure {
	w := p.w
	e := &erasure{w: w, person: p, kinds: append(slices.Clone(dataKinds), loginKind), beganAt: w.Tick(), busy: busy}

	e.byAccount = w.plan.On("delete-account") && !model.OneIn(4)
	if !e.byAccount && model.OneIn(2) {
		kept := model.Pick(loginKind, model.Pick(dataKinds...))
		e.kinds = slices.DeleteFunc(e.kinds, func(kind string) bool { return kind != kept && model.OneIn(2) })
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.erasures = append(w.erasures, e)
	for _, one := range p.livePrincipals() {
		e.add(one)
	}

	if e.includes(loginKind) {
		p.erasures = append(p.erasures, e)
		// An erasure of which the other regions cannot be told is followed by a random principal, until it is repeated.
		p.maySplit = p.maySplit || w.sharedAt.Load() > e.beganAt
	}

	return e
}

// add includes a principal. The caller holds world.mu.
func (e *erasure) add(p *principal) {
	if slices.Contains(e.principals, p) {
		return
	}

	e.principals = append(e.principals, p)
	if e.includes(loginKind) {
		p.erasure = e
		e.datedBy = time.Time{}
	}
}

func (e *erasure) includes(kind string) bool { return slices.Contains(e.kinds, kind) }

func (e *erasure) String() string {
	return fmt.Sprintf("erasure #%d of %s (%s)", e.beganAt, e.person.subject, strings.Join(e.kinds, ", "))
}

// run carries the erasure out, while the person's open pages may go on.
func (e *erasure) run() {
	w := e.w
	w.Note("%v begins", e)
	w.checkDisks() // This erasure would remove what earlier ones have left.
	e.checkSearchFinds()

	usesOtherVariables := model.OneIn(4)
	if usesOtherVariables {
		w.addOtherVariables()
	}

	hasAbsentSilo := w.plan.On("absent-silo") && e.includes(loginKind)
	if hasAbsentSilo {
		e.logInEverywhere()
		e.cutOffSilo()
	}

	var pages sync.WaitGroup
	hasPages := w.plan.On("open-pages")
	if hasPages {
		pages.Go(e.usePages)
	}

	e.finish()
	pages.Wait()
	e.finish() // The pages may have stored data in another region.

	w.mu.Lock()
	e.finished = true
	e.endSplit()
	w.mu.Unlock()

	w.Note("%v is finished", e)
	w.Count("an erasure is finished")
	if !hasPages {
		e.checkKeysAreGone()
	}
	e.checkReads()

	if usesOtherVariables {
		w.deleteUnusedVariable()
		w.checkKeysStayGone()
	}

	if hasAbsentSilo {
		e.logInEverywhere()
	}
}

// logInEverywhere presents the person's token at each silo. The silos cache the principal, unless it is erased.
func (e *erasure) logInEverywhere() {
	for _, r := range e.w.openRegions() {
		for _, at := range r.serving() {
			_, _ = e.person.logIn(at) // It checks the answer itself.
		}
	}
}

// removalTime is longer than the other silos take to remove one that is cut off.
const removalTime = 4 * time.Second

// cutOffSilo returns when a silo has been cut off for removalTime, unless the faults have ended. The partition ends soon after.
func (e *erasure) cutOffSilo() {
	w := e.w
	canSpareSilo := func(r *region) bool { return len(r.members()) >= 3 }

	regions := w.openRegions()
	i := slices.IndexFunc(regions, canSpareSilo)
	if i < 0 || w.faulty.Err() != nil {
		return
	}

	w.beginFault("partition", func() {
		regions[i].partitionDuring(func() {
			backoff.Sleep(w.faulty, removalTime)
			w.outage()
		})
	})
	backoff.Sleep(w.faulty, removalTime)
}

// endSplit ends the person's right to several principals, if all regions have confirmed the erasure of each. The next one is
// derived, and so the same everywhere. The caller holds world.mu.
func (e *erasure) endSplit() {
	isUnconfirmed := func(p *principal) bool { return e.confirmedAt(p) == never }
	if !e.includes(loginKind) || slices.ContainsFunc(e.principals, isUnconfirmed) {
		return
	}

	e.person.maySplit = false
	e.person.unlinkedIn = nil
}

// usePages logs in and writes during the erasure. The person may also sign in again without waiting for its end.
func (e *erasure) usePages() {
	p := e.person

	for range model.Pick(1, 2, 4) {
		time.Sleep(model.UpTo(model.Pick(5*time.Millisecond, 200*time.Millisecond, 2*time.Second)))

		err := p.visit(model.Pick(0, 1))
		if errors.Is(err, errRefused) && model.OneIn(2) {
			time.Sleep(signInPause)
			p.signIn()
		}
	}
}

// finish gives commands until nothing is left to do. After a failure, it usually waits for the faults to end.
func (e *erasure) finish() {
	w := e.w
	w.erasing.Add(1)
	defer w.erasing.Add(-1)

	for pause := 500 * time.Millisecond; ; {
		c := e.nextCommand()
		if c == nil {
			return
		}

		c.region.commands.Add(1)
		err := e.give(c)
		c.region.commands.Add(-1)
		w.Note("#%d: %v in %s: %v", c.beganAt, e, c.region.name, err)

		w.mu.Lock()
		e.obstacle = err
		w.mu.Unlock()

		if err == nil {
			w.countOutcome("erase", "succeeded")
			c.region.mayFail(3)
			continue
		}

		w.countOutcome("erase", "unknown")
		ctx, cancel := context.WithTimeout(context.Background(), model.Pick(0, faultTime, faultTime))
		w.awaitCalm(ctx)
		cancel()

		time.Sleep(pause)
		pause *= 2
	}
}

// nextCommand returns nil if the erasure is complete in all regions that are open.
func (e *erasure) nextCommand() *command {
	w := e.w
	open := w.openRegions()

	w.mu.Lock()
	defer w.mu.Unlock()

	due := slices.DeleteFunc(slices.Clone(open), func(r *region) bool { return !e.isDueIn(r) })
	if len(due) == 0 {
		return nil
	}

	if len(e.commands) == 0 && len(due) > 1 { // The erasure is to arrive from outside.
		due = slices.DeleteFunc(due, func(r *region) bool { return r == e.busy })
	}

	c := &command{region: model.Pick(due...), principals: slices.Clone(e.principals), beganAt: w.Tick(), purgingAt: never, localAt: never, globalAt: never}
	e.commands = append(e.commands, c)

	return c
}

// isDueIn reports whether a command in a region would advance the erasure. Each region needs its own for its grains and local
// variables, and again after a restore. The caller holds world.mu.
func (e *erasure) isDueIn(r *region) bool {
	for _, p := range e.principals {
		isLocal := func(s *secret) bool { return s.region.name == r.name && !isGlobal(s.kind) && e.includes(s.kind) }
		needsOwn := r.backup != nil || slices.ContainsFunc(p.secrets, isLocal)

		if e.confirmedAt(p) == never || needsOwn && e.cleaning(p, r, false) == nil {
			return true
		}
	}

	return false
}

// confirmedAt returns the tick at which all regions had confirmed the erasure of a principal, or never. The caller holds world.mu.
func (e *erasure) confirmedAt(p *principal) int64 {
	at := int64(never)
	for _, c := range e.commands {
		if slices.Contains(c.principals, p) {
			at = min(at, c.globalAt)
		}
	}

	return at
}

// cleaning returns the last command that has reported the disks of a region as free of a principal's local or global data, or
// nil. The caller holds world.mu.
func (e *erasure) cleaning(p *principal, r *region, global bool) *command {
	for _, c := range slices.Backward(e.commands) {
		reportedAt := int64(never)
		if c.region.name == r.name {
			reportedAt = c.localAt
		} else if global {
			reportedAt = c.globalAt
		}

		isUndone := r.backup != nil && reportedAt > r.backup.beganAt && (c.beganAt < r.startedAt || c.region.life.Err() != nil)
		if reportedAt != never && !isUndone && slices.Contains(c.principals, p) {
			return c
		}
	}

	return nil
}

// failCompletion ends a simulation whose erasures have run out of time.
func (w *world) failCompletion() {
	w.mu.Lock()
	defer w.mu.Unlock()

	var open []string
	for _, e := range w.erasures {
		if !e.finished || e.obstacle != nil {
			open = append(open, fmt.Sprintf("%v: %v", e, e.obstacle))
		}
	}

	w.Fail("completion", "%v after the faults, these are not complete: %s", patience, strings.Join(open, "; "))
}
