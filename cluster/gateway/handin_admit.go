package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Whether an operation is valid may depend on the state of its variable, which the replicas have. So before each entry of a
// hand-in, the silo has the changes compared with that state (variables.Host.AdmitChanges). This is the last step before the
// ledger, and runs on the hand-in's goroutine.
//
// AdmitChanges corrects a change in place, or sets its Refusal. There, CauseLater means that it has stopped before this change.
// An error makes all changes of the variable wait. It also returns its work, of which one entry may take variables.MaxWork.

// admitTime is how long one entry waits for replicas on other silos. Changes that need none go on after it.
const admitTime = 2 * time.Second

var errLeftOver = errors.New("the hand-in has no room for it")

// admit replaces the changes that would damage their variables by refusals. It takes out of h the changes that have to wait,
// and returns their answers. The ledger would refuse a change whose predecessor is missing. So d.leftOut keeps these
// variables out of the hand-in's later entries too.
func (d *holder) admit(ctx context.Context, h *commit.HandIn) (later []commit.Answered) {
	var order []wire.ID
	each := map[wire.ID][]*commit.Change{}
	for i := range h.Changes {
		if c := &h.Changes[i]; c.Refusal == 0 {
			if each[c.Variable] == nil {
				order = append(order, c.Variable)
			}
			each[c.Variable] = append(each[c.Variable], c)
		}
	}

	if d.leftOut == nil {
		d.leftOut = map[wire.ID]error{}
	}

	ctx, cancel := context.WithTimeout(ctx, admitTime)
	defer cancel()

	waits := d.leftOut
	d.admitted++ // rotates the order, so that a variable whose replicas hang is not always the first
	work := 0
	for i := range order {
		switch id := order[(d.admitted+uint(i))%uint(len(order))]; {
		case waits[id] != nil:
		case work >= variables.MaxWork:
			waits[id] = errLeftOver
		default:
			var more int
			more, waits[id] = d.holds.config.Variables.AdmitChanges(ctx, id, h.Now, each[id])
			work += more
		}
	}

	d.guest.sessionQuota.compared(work)

	// If a variable waits, its changes leave the entry. Adjacent changes of one sequence share an answer.
	h.Changes = slices.DeleteFunc(h.Changes, func(c commit.Change) bool {
		if c.Refusal == commit.CauseLater && waits[c.Variable] == nil {
			waits[c.Variable] = errLeftOver
		}

		why := waits[c.Variable]
		if why != nil && (len(later) == 0 || later[len(later)-1].Sequence != c.Sequence()) {
			reason := why.Error()
			later = append(later, commit.Answered{Sequence: c.Sequence(), Stop: commit.CauseLater, Reason: wire.Cut(reason, commit.MaxReason)})
		}

		return why != nil
	})

	size := 0
	for i := range h.Changes { // reasons may be longer than the operations that they replace
		size += h.Changes[i].Size()
		if size > d.holds.config.MaxMessage && i > 0 {
			for _, c := range h.Changes[i:] {
				waits[c.Variable] = errLeftOver
			}
			h.Changes = h.Changes[:i] // the device sends the rest again
			break
		}
	}

	for _, id := range order {
		if waits[id] != nil { // a hook that reads it must not refuse the changes behind it
			d.postponed.note(id, true)
		}
	}

	return later
}

// admits has replicas check one operation for a rule. It serves wire.Asked.Admits.
func (d *holder) admits(ctx context.Context, id wire.ID, op []byte) error {
	ctx, cancel := context.WithTimeout(ctx, admitTime)
	defer cancel()

	c := &commit.Change{Variable: id, Op: op}
	work, err := d.holds.config.Variables.AdmitChanges(ctx, id, time.Now().UnixNano(), []*commit.Change{c})
	d.guest.sessionQuota.compared(work)

	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	case c.Refusal != 0:
		return errors.New(c.Reason)
	}

	return nil
}
