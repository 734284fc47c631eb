package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// branchIn returns the block that ctx is inside of, for something that t does; missing where there is
// none.
func (a *activation) branchIn(ctx context.Context, missing error) (*turn, *link.Branch, error) {
	t := turnOf(ctx)
	in := link.BranchOf(wire.BlockOf(ctx))
	switch {
	case in != nil && t != nil && t.activation == a && t.traits&inOnDeactivate == 0:
		return t, in, nil
	case t != nil && t.activation == a && t.opened.Load() != nil, in != nil:
		return t, nil, wire.ErrOutsideBlock
	}
	return t, nil, missing
}

// Touch implements wire.Activation: the block of ctx gets the lock, and what c holds is current.
func (a *activation) Touch(ctx context.Context, field wire.Cell, update bool) error {
	t, in, err := a.branchIn(ctx, wire.ErrNoBlock)
	if err == nil && update && t.traits&readOnly != 0 && !a.host.faults.readersWrite.On() {
		err = wire.ErrReadOnly
	}
	if err == nil && update && in.Mode&link.ModeReadOnly != 0 {
		err = link.ErrReadsOnly
	}
	if err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	if in.Mode&link.ModeCut != 0 {
		return a.readSnapshot(ctx, t, in, field, update)
	}
	if err := a.lockStates(ctx, t, in); err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}
	a.lock()
	c := a.cell(field)
	if a.host.faults.loadTwice.On() && c.owner == in.Holder.Attempt && !c.dirty {
		c.versions.Unknown()
	}
	if err := a.awaitReadable(ctx, c, in, update); err != nil {
		a.unlock()
		return a.doom(in, field, err)
	}
	if c.owner != in.Holder.Attempt { // a draft of an attempt that was given up
		c.Discard()
		c.owner, c.dirty, c.draft, c.inPlan = in.Holder.Attempt, false, nil, in.Mode&link.ModePlanned != 0
		if a.secondary != nil && c.key.State == wire.ReminderState && !c.versions.Tentative() {
			a.recallSecondary(c)
		}
	}
	version, known := c.versions.Current()
	drafted := c.dirty
	a.unlock()
	if !known && drafted { // loading it again would lose the draft
		return a.doom(in, field, errTwoVersions)
	}
	if !known {
		if version, err = a.load(ctx, c); err != nil {
			return fmt.Errorf("loading state %s of %s: %w", field.Name(), a.id(), err)
		}
	}
	if err := a.mayContinue(ctx); err != nil { // it may have waited for the lock, or the ledger
		return err
	}
	if version == in.Holder.Attempt { // a client has used an id again: one name must not stand for two values
		return a.doom(in, field, errTwoVersions)
	}
	if err := a.host.attempts.read(in.Holder.Attempt, a, commit.Read{Key: c.key, Version: version}); err != nil {
		return a.doom(in, field, err)
	}
	if !a.host.faults.forgetReads.On() {
		a.reportOwn(t, in)
	}
	return nil
}

// doom ends ctx's attempt because of what a state of the grain is, or is no more.
func (a *activation) doom(in *link.Branch, field wire.Cell, why error) error {
	err := fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), why)
	in.Doom(err)
	return err
}

// errNoLock dooms an attempt, so that the block tries again and does not take it for an error of its function.
var errNoLock = fmt.Errorf("the attempt is over, or the activation ends: %w", wire.ErrAborted)

// lock waits for the lock of the grain's state.
func (a *activation) lockStates(ctx context.Context, t *turn, in *link.Branch) error {
	if err := a.host.attempts.join(in.Holder.Attempt, in.Coordinator, a); err != nil {
		return err
	}
	a.lock()
	if a.woundedAtEnd { // an older block waits until the turns that are left have gone
		a.unlock()
		in.Doom(errNoLock)
		return errNoLock
	}
	if a.turnstile.Passed(in.Holder.Attempt) {
		a.unlock()
		in.Doom(errReleased)
		return errReleased
	}
	granted, out := a.turnstile.Lock(t.call, in.Holder)
	var w *waiter
	if !granted {
		w = a.addWaiter(t.call)
	}
	wounds := a.signal(out)
	a.unlock()
	a.wound(wounds)
	if !granted {
		switch err := a.await(ctx, t.call, w, 0); err {
		case nil:
		case errRefused:
			in.Doom(errNoLock)
			return errNoLock
		default:
			return err
		}
	}
	return in.Err()
}

func (a *activation) cell(field wire.Cell) *cell {
	i := slices.IndexFunc(a.cells, func(c *cell) bool { return c.key.State == field.Number() })
	return a.cells[i]
}

// load reads the state from the ledger; the lock is held, so nobody else loads it.
func (a *activation) load(ctx context.Context, c *cell) (version commit.Attempt, err error) {
	var value []byte
	if !wire.ExpectsAbsent(ctx) {
		if version, value, err = a.host.Blocks.Load(ctx, c.key); err != nil {
			return version, err
		}
	}
	if err := c.Load(c.stored(version, value)); err != nil {
		return version, fmt.Errorf("the stored state is not what this silo's version of the type can decode: %w", &wire.DecodeFailure{Err: err})
	}
	a.lock()
	defer a.unlock()
	c.versions.Loaded(version)
	c.base = patchBase(value)
	return version, nil
}

// stored tells a zero value that was stored, whose encoding is empty, from none. A migration may make something of it.
func (c *cell) stored(version commit.Attempt, value []byte) []byte {
	if value == nil && !version.IsZero() && c.key.State < wire.ReminderState {
		return []byte{}
	}
	return value
}

// large returns an encoding if it is worth keeping for a patch.
func patchBase(value []byte) []byte {
	if len(value) < commit.PatchFrom || !tuning.Get().Patches {
		return nil
	}
	return value
}

// drafted says whether the attempt that has the lock has changed a state; a.mu is held.
func (a *activation) drafted() bool {
	by, _ := a.turnstile.Held()
	return slices.ContainsFunc(a.cells, func(c *cell) bool { return c.dirty && c.owner == by.Attempt })
}

// write returns the draft of a cell as it travels: as a patch, if that is much smaller.
func (a *activation) write(c *cell, in *link.Branch) commit.Write {
	w := commit.Write{Key: c.key, Value: c.AppendDraft(make([]byte, 0, 64))}
	a.lock()
	base := c.base
	if c.owner == in.Holder.Attempt {
		c.draft = patchBase(w.Value)
	}
	a.unlock()
	// A value must fit one message, or no other silo could load it.
	if base != nil && in.Mode&link.ModeChecks != 0 && len(w.Value) <= a.host.Limit-patchSlack {
		if patch, ok := commit.Diff(base, w.Value); ok {
			w.Value, w.Patch = patch, true
		}
	}
	return w
}

// patchSlack is the most that the reply to a load has beside the value, in bytes.
const patchSlack = 1 << 10

var errNoDeletes = fmt.Errorf("it cannot be deleted while a silo, or the client that began the block, runs an older release. "+
	"Upgrade them: %w", wire.ErrUnsupported)

// MayDelete implements wire.Deleter.
func (a *activation) MayDelete() error {
	if !a.host.Blocks.Deletes() {
		return errNoDeletes
	}
	return nil
}

// Change implements wire.Activation: the draft counts while the attempt that has touched the field holds the lock.
func (a *activation) Change(ctx context.Context, d wire.Draft) error {
	t, in, err := a.branchIn(ctx, wire.ErrNoBlock)
	if err != nil {
		return err
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	_, deletes := d.(wire.Deletion)
	if deletes && in.Mode&link.ModeDeletes == 0 {
		return fmt.Errorf("state %s of %s: %w", d.Name(), a.id(), errNoDeletes)
	}
	attempt := in.Holder.Attempt
	a.lock()
	c := a.cell(d)
	by, _ := a.turnstile.Held()
	holds := by.Attempt == attempt && c.owner == attempt
	taken := holds && d.Take()
	if taken {
		c.dirty, c.deletes, c.draft = true, deletes, nil
	}
	a.unlock()
	switch {
	case !holds:
		return a.doom(in, d, errOver)
	case !taken:
		return fmt.Errorf("state %s of %s: %w", d.Name(), a.id(), wire.ErrNestedUpdate)
	}
	w := commit.Write{Key: c.key, Delete: true}
	if !deletes {
		w = a.write(c, in)
	}
	if err := a.host.attempts.wrote(attempt, a, w); err != nil {
		return a.doom(in, d, err)
	}
	a.reportOwn(t, in)
	return nil
}

// reportOwn reports what was done in the very turn in which the block began: nobody does when it ends.
func (a *activation) reportOwn(t *turn, in *link.Branch) {
	if t.opened.Load() == in {
		a.report(in)
	}
}

// report hands what the activation has done for the attempt to the branch.
func (a *activation) report(in *link.Branch) {
	r, ok := a.host.attempts.record(in.Holder.Attempt, a)
	if !ok {
		in.Doom(fmt.Errorf("%s: %w", a.id(), errOver))
		return
	}
	in.Merge(r)
}

// MaxChange is for wire.MaxChangeOf.
func (a *activation) MaxChange() int { return wire.MaxChangeOf(a.host.Engine) }

// Mutate records the operation in ctx's block, if it has one; that a block is open in the turn and ctx
// is not its own is an error.
func (a *activation) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	t, in, err := a.branchIn(ctx, nil)
	if err != nil {
		return fmt.Errorf("variable %s: %w", variable, err)
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	if in == nil {
		err := a.host.Engine.Mutate(ctx, variable, op)
		return a.afterWait(ctx, err)
	}
	o, err := a.host.Prepare(ctx, variable, op)
	if err := a.afterWait(ctx, err); err != nil {
		return err
	}
	err = a.host.attempts.join(in.Holder.Attempt, in.Coordinator, a)
	if err == nil {
		err = a.host.attempts.operated(in.Holder.Attempt, a, o)
	}
	if err != nil {
		in.Doom(fmt.Errorf("variable %s: %w", variable, err))
		return fmt.Errorf("variable %s: %w", variable, err)
	}
	a.reportOwn(t, in)
	return nil
}

// DeleteVariable implements wire.VariableDeleter.
func (a *activation) DeleteVariable(ctx context.Context, variable wire.ID) error {
	if err := a.mayAct(ctx); err != nil {
		return fmt.Errorf("variable %s: %w", variable, err)
	}
	return a.afterWait(ctx, wire.DeleteVariable(ctx, a.host.Engine, variable))
}

// KeysToDelete implements wire.VariableDeleter.
func (a *activation) KeysToDelete(ctx context.Context, prefix wire.ID) ([]string, error) {
	keys, err := wire.KeysToDelete(ctx, a.host.Engine, prefix)
	return keys, a.afterWait(ctx, err)
}

// Revoke implements wire.Revoker.
func (a *activation) Revoke(ctx context.Context, principal string) error {
	if err := a.mayAct(ctx); err != nil {
		return fmt.Errorf("revoke %q: %w", principal, err)
	}
	return a.afterWait(ctx, wire.Revoke(ctx, a.host.Engine, principal))
}

// mayAct says why ctx's turn must not begin something that no block undoes.
func (a *activation) mayAct(ctx context.Context) error {
	if _, _, err := a.branchIn(ctx, nil); err != nil {
		return err
	}
	return a.mayContinue(ctx)
}

// after is what a wait inside of ctx's turn has come to: its own error, unless the turn must not go on.
func (a *activation) afterWait(ctx context.Context, err error) error {
	if lost := a.mayContinue(ctx); lost != nil {
		return lost
	}
	return err
}

// Read implements wire.Engine.
func (a *activation) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	return a.afterWait(ctx, a.host.Engine.Read(ctx, variable, use))
}

// Keys implements wire.Engine.
func (a *activation) Keys(ctx context.Context, family string) ([]string, error) {
	keys, err := a.host.Engine.Keys(ctx, family)
	return keys, a.afterWait(ctx, err)
}

// Follow implements wire.Engine.
func (a *activation) Follow(ctx context.Context, node string) (wire.Followed, error) {
	f, err := a.host.Engine.Follow(ctx, node)
	return f, a.afterWait(ctx, err)
}

// Outcome implements wire.Engine.
func (a *activation) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	o, err := a.host.Engine.Outcome(ctx, id)
	return o, a.afterWait(ctx, err)
}

// Hosted implements wire.Engine.
func (a *activation) Hosted(name string) (wire.Kind, bool) { return a.host.Engine.Hosted(name) }

// Call makes a call from the grain: it is no call from outside, and has no id of its own.
func (a *activation) Call(ctx context.Context, to wire.ID, c wire.Invocation) error {
	if len(a.host.Outgoing) > 0 {
		return wire.MakeCall(ctx, a.host.Outgoing, a.id(), to, c, func(ctx context.Context) error {
			return a.call(ctx, to, c, wire.BlockID{}, false)
		})
	}
	return a.call(ctx, to, c, wire.BlockID{}, false)
}

func (a *activation) call(ctx context.Context, to wire.ID, c wire.Invocation, root wire.BlockID, retry bool) error {
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	t := turnOf(ctx)
	own := t != nil && t.activation == a
	if own {
		if in := t.opened.Load(); in != nil && in.PassOwn != nil && in == link.BranchOf(wire.BlockOf(ctx)) {
			in.PassOwn(in, to)
		}
	}
	if own && t.traits&reentrant != 0 && !c.Traits().OneWay {
		return a.afterWait(ctx, a.withoutTurn(ctx, t, func() error { return a.host.call(ctx, a, to, c, root, retry) }))
	}
	return a.afterWait(ctx, a.host.call(ctx, a, to, c, root, retry))
}

// Atomic begins a block in the grain's turn, or joins the one that ctx is inside of.
func (a *activation) Atomic(ctx context.Context, c wire.Closure) error {
	t := turnOf(ctx)
	if wire.BlockOf(ctx) != nil {
		return c.Run(ctx)
	}
	if t != nil && t.isOneBlock() {
		t.marks.set(blockBegan)
		defer t.marks.set(blockEnded)
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	run := c.Run
	c.Run = func(ctx context.Context) error {
		if err := run(ctx); err != nil {
			return err
		}
		return a.mayContinue(ctx) // else what the function has waited for last would be submitted
	}
	if t == nil || t.activation != a || t.traits&inOnDeactivate != 0 {
		// A goroutine that outlives the turn, another grain's Caller, or OnDeactivate: there is no turn to give up.
		return a.afterWait(ctx, a.host.Blocks.Atomic(ctx, c, nil))
	}
	if t.opened.Load() != nil {
		return fmt.Errorf("%s: a second block in one turn at the same time: %w", a.id(), wire.ErrOutsideBlock)
	}
	if err := a.pin(ctx, t); err != nil {
		return err
	}
	defer a.unpin(t)
	return a.afterWait(ctx, a.host.Blocks.Atomic(ctx, c, t))
}

// tell takes a coordinator's notice about an attempt that was here. It touches what a cell holds only to
// install what was submitted, when the block's function has returned: at any other time a turn of the
// attempt, or of the next that holds the lock, may be at it. Reads are the attempt's here. Forgo says that the attempt
// had passed the lock on, and will not be submitted.
func (a *activation) applyNotice(n link.Notice, reads []commit.Read) (forgo bool) {
	a.lock()
	by, held := a.turnstile.Held()
	for _, c := range a.cells {
		drafted := held && by.Attempt == n.Attempt && c.owner == n.Attempt && c.dirty
		switch n.Kind {
		case link.NoticeSubmitted:
			if drafted {
				c.install()
			}
		case link.NoticeCommitted:
			if drafted { // the notice of submission was lost
				c.versions.Unknown()
			}
			c.versions.Finished(n.Attempt, true, false)
		case link.NoticeAborted:
			stale := slices.ContainsFunc(n.Stale, func(r commit.Read) bool { return r.Key == c.key }) &&
				!slices.ContainsFunc(reads, func(r commit.Read) bool { return r.Key == c.key && !c.versions.Has(r.Version) })
			c.versions.Finished(n.Attempt, false, stale)
		case link.NoticeLost:
			c.versions.Finished(n.Attempt, false, true)
		}
	}
	if n.Kind == link.NoticeAborted || n.Kind == link.NoticeLost {
		forgo = a.turnstile.Passed(n.Attempt)
		a.turnstile.Failed(n.Attempt)
	}
	signals := a.signal(a.turnstile.Release(n.Attempt))
	a.notifyChange()
	a.unlock()
	a.wound(signals)
	return forgo
}
