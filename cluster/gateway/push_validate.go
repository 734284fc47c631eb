package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Whether an operation is valid may depend on the state of its variable, which the replicas have. So before each entry of a push,
// the silo checks the changes against that state (variablehost.Host.AdmitChanges). This validation is the last step before the
// ledger, and runs on the push's goroutine.
//
// AdmitChanges corrects a change in place, or sets its Refusal. CauseLater in that field means that AdmitChanges stopped before
// the change. An error makes all changes of the variable wait. AdmitChanges also returns the cost of its checks
// (crdt.Admission.Work), and one entry may use up to variablehost.MaxWork.

// validateTimeout is how long one entry waits for replicas on other silos. Changes that need no such replica proceed after that
// time.
const validateTimeout = 2 * time.Second

var errPushFull = errors.New("it does not fit into the push")

// validate replaces the changes that would damage their variables with refusals. It removes the changes that have to wait from the
// push, and returns their answers. The ledger would refuse a change whose predecessor is missing, so d.leftOut keeps their
// variables out of the push's later entries too.
func (d *deviceSession) validate(ctx context.Context, push *commit.HandIn) (postponedAnswers []commit.Answered) {
	var order []wire.ID
	byVariable := map[wire.ID][]*commit.Change{}
	for i := range push.Changes {
		if c := &push.Changes[i]; c.Refusal == 0 {
			if byVariable[c.Variable] == nil {
				order = append(order, c.Variable)
			}
			byVariable[c.Variable] = append(byVariable[c.Variable], c)
		}
	}

	if d.leftOut == nil {
		d.leftOut = map[wire.ID]error{}
	}

	ctx, cancel := context.WithTimeout(ctx, validateTimeout)
	defer cancel()

	waitReasons := d.leftOut
	d.validateCount++ // rotates the order, so that a variable whose replicas hang is not always the first
	work := 0
	for i := range order {
		switch id := order[(d.validateCount+uint(i))%uint(len(order))]; {
		case waitReasons[id] != nil:
		case work >= variablehost.MaxWork:
			waitReasons[id] = errPushFull
		default:
			var more int
			more, waitReasons[id] = d.holds.config.Variables.AdmitChanges(ctx, id, push.Now, byVariable[id])
			work += more
		}
	}

	d.node.sessionQuota.chargeValidation(work)

	// If a variable waits, its changes leave the entry. Adjacent changes of one sequence (the numbered changes of one device and
	// variable) share an answer.
	push.Changes = slices.DeleteFunc(push.Changes, func(c commit.Change) bool {
		if c.Refusal == commit.CauseLater && waitReasons[c.Variable] == nil {
			waitReasons[c.Variable] = errPushFull
		}

		cause := waitReasons[c.Variable]
		if cause != nil && (len(postponedAnswers) == 0 || postponedAnswers[len(postponedAnswers)-1].Sequence != c.Sequence()) {
			reason := cause.Error()
			postponedAnswers = append(postponedAnswers, commit.Answered{
				Sequence: c.Sequence(),
				Stop:     commit.CauseLater,
				Reason:   wire.Cut(reason, commit.MaxReason),
			})
		}

		return cause != nil
	})

	size := 0
	for i := range push.Changes { // reasons may be longer than the operations that they replace
		size += push.Changes[i].Size()
		if size > d.holds.config.MaxMessage && i > 0 {
			for _, c := range push.Changes[i:] {
				waitReasons[c.Variable] = errPushFull
			}
			push.Changes = push.Changes[:i] // the device resends the rest
			break
		}
	}

	for _, id := range order {
		if waitReasons[id] != nil { // so that a change whose authorization hook reads this variable waits too (push_postponed.go)
			d.postponed.record(id, true)
		}
	}

	return postponedAnswers
}

// checkOperation lets replicas check one operation on behalf of a rule. It implements wire.Asked.Admits.
func (d *deviceSession) checkOperation(ctx context.Context, id wire.ID, op []byte) error {
	ctx, cancel := context.WithTimeout(ctx, validateTimeout)
	defer cancel()

	c := &commit.Change{Variable: id, Op: op}
	work, err := d.holds.config.Variables.AdmitChanges(ctx, id, time.Now().UnixNano(), []*commit.Change{c})
	d.node.sessionQuota.chargeValidation(work)

	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	case c.Refusal != 0:
		return errors.New(c.Reason)
	}

	return nil
}
