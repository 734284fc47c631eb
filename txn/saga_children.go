package txn

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2" // seeded by the system; crypto/rand would be linked into every browser program
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// This file runs a Children step. The parent starts children and collects their results in its own transactions, so each child is
// counted once. A child that has finished only notifies its parent (saga_children_report.go), and is kept until the parent has
// collected it. saga_children_failure.go handles failures of the step.
//
// Neither side waits for the other's turn while it holds its own, because that could deadlock. So a child notifies its parent,
// and a parent cancels its children, outside of any turn. A transaction of the parent calls only children that are new or have
// finished.

// sagaChildren is the part of a parent's record that tracks the children of the current step.
type sagaChildren struct {
	Saga      string   `pb:"1"` // the name of the children's saga
	Started   uint64   `pb:"2"` // the number of the next child
	Running   []uint64 `pb:"3"` // the numbers of the children that are started but not collected
	Ended     []uint64 `pb:"4"` // the children in Running that have finished
	Waiting   bool     `pb:"5"` // there is nothing to do until a child finishes
	Cancelled bool     `pb:"6"` // all children in Running were cancelled
	Check     bool     `pb:"7"` // all children in Running must be polled, because one may be lost

	// Missing is the time since which a compensating run has been unable to find the saga of its children. Release 0.5 drops it.
	Missing time.Time `pb:"8"`
}

// sagaParent identifies the parent of a child, until the parent has collected the child.
type sagaParent struct {
	Saga   string `pb:"1"`
	Run    string `pb:"2"`
	Number uint64 `pb:"3"` // the child's number within the parent's step
}

const (
	// maxChildBatch is the maximum number of children that one transaction starts, and also that it collects.
	maxChildBatch = 32
	// maxChildBatchBytes is the total size of children at which a transaction takes no more. Even with the last child, and the
	// parent's data and signals, the transaction stays below the default of Config.MaxMessage.
	maxChildBatchBytes = 128 << 10
	// childOverhead is about how many bytes a child adds to a transaction besides its data.
	childOverhead = 1 << 10
	// parentCheckInterval is how often a child that is not collected asks whether its parent still waits for it.
	parentCheckInterval = 24 * time.Hour
)

// childHash returns the hash from which a child's id and nonce (see nonceOf) are derived. stepKey is the idempotency key of the
// parent's step.
func childHash(stepKey string, number uint64) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%s/%d", stepKey, number))
}

// nonceOf returns the nonce (the prefix of the idempotency keys) of a run that is started with ctx. A child's nonce is derived from
// its parent's, so a child that is started again after a restore has the same idempotency keys. The child's id, which comes from
// the other half of the same hash, does not reveal the nonce. A parent of any release passes the key of its step in ctx.
func nonceOf(ctx context.Context, parent sagaParent) string {
	stepKey := grains.CallKey(ctx)
	if parent.Saga == "" || stepKey == "" {
		return fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	}

	hash := childHash(stepKey, parent.Number)
	return fmt.Sprintf("%x", hash[16:])
}

// childID returns the id of a child of the current step. The hash keeps others from starting a run with that id first.
func (r *sagaRecord) childID(parentID string, number uint64) string {
	hash := childHash(r.idempotencyKeyOf(stepNameOf(r.Step)), number)
	suffix := fmt.Sprintf("/%d-%x", number, hash[:8])
	if maxLen := maxRunID - len(suffix); len(parentID) > maxLen {
		parentID = strings.ToValidUTF8(parentID[:maxLen], "")
	}

	return parentID + suffix
}

// markChildEnded records that a child has finished. It returns false if the run does not wait for that child.
func (r *sagaRecord) markChildEnded(parentID, childID string, number uint64) bool {
	c := &r.Children
	if !slices.Contains(c.Running, number) || r.childID(parentID, number) != childID {
		return false
	}

	if !slices.Contains(c.Ended, number) {
		c.Ended = append(c.Ended, number)
	}

	c.Waiting = false
	return true
}

// childRef returns a reference to a child of the current step.
func (d *sagaDriver) childRef(number uint64) runRef {
	return runRef{d.sagaGrain, d.lastRecord.Children.Saga, d.lastRecord.childID(d.GrainID().Key(), number)}
}

// runningChildren returns references to all children in Running.
func (d *sagaDriver) runningChildren() (all []runRef) {
	for _, number := range d.lastRecord.Children.Running {
		all = append(all, d.childRef(number))
	}
	return all
}

// runChildrenStep executes the next part of a Children step, or of its compensation.
func (d *sagaDriver) runChildrenStep(ctx context.Context, def *sagaDefinition, s *sagaStep) error {
	c := &d.lastRecord.Children
	switch compensating := d.lastRecord.Phase == Compensating; {
	case compensating && len(c.Running) == 0:
		return d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error { return r.endChildren(def, s, now) })
	case compensating && !c.Cancelled:
		return d.cancelChildren(ctx, def, s)
	case c.Saga != s.childSaga:
		err := fmt.Errorf("the step has started runs of saga %s, and this build names %s: %w", c.Saga, s.childSaga, errOtherChildSaga)
		return d.handleChildrenFailure(ctx, def, s, err, false)
	case c.Check:
		return d.checkChildren(ctx, def, s)
	case compensating:
		s = s.withDoubledTimeout(d.lastRecord.Tries)
	}

	var next sagaRecord
	return d.attemptInTransaction(ctx, def, s, func(ctx context.Context) (err error) {
		next, err = d.run.Read(ctx)
		if err != nil {
			return err
		}
		return d.advanceChildren(ctx, s, &next)
	}, func(r *sagaRecord, now time.Time) error {
		r.Data = next.Data
		r.Children = next.Children
		r.Why = next.Why
		return r.finishBatch(def, s, now)
	})
}

// finishBatch is called after advanceChildren. It ends the step if no child is left.
func (r *sagaRecord) finishBatch(def *sagaDefinition, s *sagaStep, now time.Time) error {
	if r.Children.Waiting && len(r.Children.Running) == 0 {
		return r.endChildren(def, s, now)
	}

	// The run has made progress, so its counts of failed attempts (Tries and Spent) are reset.
	r.Change++
	r.Tries = 0
	r.Spent = 0
	r.Error = ""
	r.Children.Missing = time.Time{}

	return nil
}

// endChildren ends a Children step, or its compensation.
func (r *sagaRecord) endChildren(def *sagaDefinition, s *sagaStep, now time.Time) error {
	r.Children = sagaChildren{}
	if r.Phase == Running { // The step's compensation only cancels running children, so it is no longer needed.
		r.Undo = slices.DeleteFunc(r.Undo, func(label string) bool { return label == s.label })
	}

	return r.succeed(def, s, r.Data, now)
}

// childBudget counts the bytes of the children that one transaction starts and collects.
type childBudget struct{ used, limit int }

// hasCapacity reports whether the transaction may take another child. It may always take one.
func (b *childBudget) hasCapacity() bool { return b.used == 0 || b.used < b.limit }

func (b *childBudget) add(bytes int) { b.used += childOverhead + bytes }

// childResult is the result of a finished child, which is passed to the step's ended callback.
type childResult struct {
	number  uint64
	data    []byte
	failure error
}

// advanceChildren collects some children and starts others, in the transaction of ctx. It changes r.Data, r.Children and r.Why, the
// failure message. A run that is not compensating decodes and encodes its data once, however many children there are.
func (d *sagaDriver) advanceChildren(ctx context.Context, s *sagaStep, r *sagaRecord) error {
	program, err := runRef{caller: d.sagaGrain, saga: s.childSaga}.program()
	if err != nil {
		return err
	}

	c := &r.Children
	budget := childBudget{limit: maxChildBatchBytes >> d.batchHalvings}
	results, err := d.collectChildren(ctx, program, c, &budget)
	if err != nil {
		return err
	}

	if r.Phase == Compensating {
		for _, result := range results {
			if err := d.applyResultOrDrop(s, program, r, result); err != nil {
				return err
			}
		}
		c.Waiting = len(c.Ended) == 0
		return nil
	}

	r.Data, err = withData(d.program.data, r.Data, func(data any) error {
		for _, result := range results {
			if err := s.children.ended(data, int(result.number), program.codec, result.data, result.failure); err != nil {
				return err
			}
		}
		return d.startChildren(ctx, s, program, c, data, &budget)
	})

	return err
}

// collectChildren fetches the results of some children that have finished. It skips those that turn out to be running.
func (d *sagaDriver) collectChildren(ctx context.Context, program *sagaProgram, c *sagaChildren, budget *childBudget) ([]childResult, error) {
	var results []childResult
	for n := 0; n < maxChildBatch && len(c.Ended) > 0 && budget.hasCapacity(); n++ {
		number := c.Ended[0]
		c.Ended = c.Ended[1:]

		child := d.childRef(number)
		reply, err := child.call(ctx, opCollect, sagaRequest{})
		if err != nil {
			return nil, err
		}
		if reply.Run.isUnfinished() {
			continue
		}
		budget.add(len(reply.Run.Data) + len(reply.Run.Cause))

		result := childResult{number: number, data: reply.Run.Data}
		switch reply.Run.Phase {
		case 0: // the run does not exist
			result.failure = ErrNoRun
		case Compensated, Abandoned:
			result.failure = child.failure(program, &reply.Run)
		}
		results = append(results, result)
		c.Running = slices.DeleteFunc(c.Running, func(n uint64) bool { return n == number })
	}

	return results, nil
}

// startChildren starts some children, and sets c.Waiting. data is the parent's decoded data.
func (d *sagaDriver) startChildren(ctx context.Context, s *sagaStep, program *sagaProgram, c *sagaChildren, data any, budget *childBudget) error {
	exhausted := false
	for n := 0; n < maxChildBatch && len(c.Running) < s.maxChildren && budget.hasCapacity(); n++ {
		childData, more, err := s.children.next(data, int(c.Started), program.codec)
		if err != nil {
			return err
		}
		if !more {
			exhausted = true
			break
		}

		// The child checks this too, but its data may not even fit into the call.
		if len(childData) > maxSagaData {
			return fmt.Errorf("child %d of saga %s: %w", c.Started, s.childSaga, dataSizeError(len(childData)))
		}
		budget.add(len(childData))

		parent := sagaParent{Saga: d.program.name, Run: d.GrainID().Key(), Number: c.Started}
		if _, err := d.childRef(c.Started).call(ctx, opStartChild, sagaRequest{Data: childData, Parent: parent}); err != nil {
			return err
		}
		c.Running = append(c.Running, c.Started)
		c.Started++
	}
	c.Waiting = len(c.Ended) == 0 && (exhausted || len(c.Running) >= s.maxChildren)

	return nil
}

// checkChildren finds the children that have finished or are lost, as after the restore of a partial backup.
func (d *sagaDriver) checkChildren(ctx context.Context, def *sagaDefinition, s *sagaStep) error {
	children := d.runningChildren()
	replies, errs, ok := callOutsideTurn(ctx, children, opStatus, sagaRequest{})
	if !ok {
		return errLeaving
	}
	if i := slices.IndexFunc(errs, isChildSagaMissing); i >= 0 {
		return d.handleChildrenFailure(ctx, def, s, fmt.Errorf("checking the status of a child: %w", errs[i]), false)
	}

	return d.updateRecord(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		for i, number := range d.lastRecord.Children.Running {
			if errs[i] == nil && !replies[i].Run.isUnfinished() || errors.Is(errs[i], ErrNoRun) {
				r.markChildEnded(d.GrainID().Key(), children[i].id, number)
			}
		}
		r.Children.Check = false
		return nil
	})
}
