package txn

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2" // seeded by the system; crypto/rand would stay in every page
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// This file runs a step of Children. The parent starts children and collects their results in its own transactions, so each is
// counted once. A child that has finished only tells its parent (saga_children_report.go), and is kept until the parent has collected
// it. saga_children_failure.go has what happens when the step fails.
//
// Neither side waits for the other's turn while it has its own, or both could wait for ever. So a child tells its parent, and a
// parent cancels its children, outside of any turn. A transaction of the parent calls only children that are new or have finished.

// sagaChildren is the part of a parent's record for the present step.
type sagaChildren struct {
	Saga      string   `pb:"1"` // of the children
	Started   uint64   `pb:"2"` // the number of the next child
	Running   []uint64 `pb:"3"` // the children that are started and not collected
	Ended     []uint64 `pb:"4"` // those of them that have finished
	Waiting   bool     `pb:"5"` // there is nothing to do until one finishes
	Cancelled bool     `pb:"6"` // all of Running were cancelled
	Check     bool     `pb:"7"` // all of Running are to be asked, because one may be lost

	// Missing is since when a run that compensates has not found the saga of its children. Release 0.5 drops it.
	Missing time.Time `pb:"8"`
}

// sagaParent is what a child knows of its parent, until that has collected it.
type sagaParent struct {
	Saga   string `pb:"1"`
	Run    string `pb:"2"`
	Number uint64 `pb:"3"` // of the child
}

const (
	// childBatch is how many children one transaction starts, and how many it collects.
	childBatch = 32
	// childBatchBytes is the size of children after which a transaction takes no more. With the last child, and the data and the
	// signals of the parent, it stays below the default of Config.MaxMessage.
	childBatchBytes = 128 << 10
	// childOverhead is about how many bytes a child adds to a transaction besides its data.
	childOverhead = 1 << 10
	// parentCheck is how often a child that is not collected asks whether its parent still waits for it.
	parentCheck = 24 * time.Hour
)

// childHash is the source of a child's id and of its nonce. stepKey is the idempotency key of the parent's step.
func childHash(stepKey string, number uint64) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%s/%d", stepKey, number))
}

// nonceOf returns the nonce of a run that is started with ctx. That of a child follows from its parent's, so a child that is started
// again after a restore has the same idempotency keys. The id does not reveal it. A parent of any release passes the key of its step
// in ctx.
func nonceOf(ctx context.Context, parent sagaParent) string {
	stepKey := grains.CallKey(ctx)
	if parent.Saga == "" || stepKey == "" {
		return fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	}

	hash := childHash(stepKey, parent.Number)
	return fmt.Sprintf("%x", hash[16:])
}

// childID returns the id of a child of the present step. The hash keeps others from starting a run with that id first.
func (r *sagaRecord) childID(parent string, number uint64) string {
	hash := childHash(r.keyOf(nameOf(r.Step)), number)
	suffix := fmt.Sprintf("/%d-%x", number, hash[:8])
	if room := maxRunID - len(suffix); len(parent) > room {
		parent = strings.ToValidUTF8(parent[:room], "")
	}

	return parent + suffix
}

// childEnded notes that a child has finished. It returns false if the run does not wait for that child.
func (r *sagaRecord) childEnded(parent, child string, number uint64) bool {
	c := &r.Children
	if !slices.Contains(c.Running, number) || r.childID(parent, number) != child {
		return false
	}

	if !slices.Contains(c.Ended, number) {
		c.Ended = append(c.Ended, number)
	}

	c.Waiting = false
	return true
}

// child returns a reference to a child of the present step.
func (d *sagaDriver) child(number uint64) runRef {
	return runRef{d.sagaGrain, d.seen.Children.Saga, d.seen.childID(d.GrainID().Key(), number)}
}

// runningChildren returns references to all of Running.
func (d *sagaDriver) runningChildren() (all []runRef) {
	for _, number := range d.seen.Children.Running {
		all = append(all, d.child(number))
	}
	return all
}

// children does the next part of a step of Children, or of its compensation.
func (d *sagaDriver) children(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	c := &d.seen.Children
	switch compensating := d.seen.Phase == Compensating; {
	case compensating && len(c.Running) == 0:
		return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error { return r.endChildren(plan, s, now) })
	case compensating && !c.Cancelled:
		return d.cancelChildren(ctx, plan, s)
	case c.Saga != s.child:
		err := fmt.Errorf("the step has started runs of saga %s, and this build names %s: %w", c.Saga, s.child, errOtherChildSaga)
		return d.childrenFailed(ctx, plan, s, err, false)
	case c.Check:
		return d.checkChildren(ctx, plan, s)
	case compensating:
		s = s.withTimeoutAfter(d.seen.Tries)
	}

	var next sagaRecord
	return d.transact(ctx, plan, s, func(ctx context.Context) (err error) {
		next, err = d.run.Read(ctx)
		if err != nil {
			return err
		}
		return d.tendChildren(ctx, s, &next)
	}, func(r *sagaRecord, now time.Time) error {
		r.Data = next.Data
		r.Children = next.Children
		r.Why = next.Why
		return r.finishBatch(plan, s, now)
	})
}

// finishBatch follows tendChildren. It ends the step if no child is left.
func (r *sagaRecord) finishBatch(plan *sagaPlan, s *sagaStep, now time.Time) error {
	if r.Children.Waiting && len(r.Children.Running) == 0 {
		return r.endChildren(plan, s, now)
	}

	r.Change++
	r.Tries = 0
	r.Spent = 0
	r.Error = ""
	r.Children.Missing = time.Time{}

	return nil
}

// endChildren ends a step of Children, or its compensation.
func (r *sagaRecord) endChildren(plan *sagaPlan, s *sagaStep, now time.Time) error {
	r.Children = sagaChildren{}
	if r.Phase == Running { // Children that have completed are not compensated.
		r.Undo = slices.DeleteFunc(r.Undo, func(label string) bool { return label == s.label })
	}

	return r.succeed(plan, s, r.Data, now)
}

// childBudget counts the bytes of the children that one transaction starts and collects.
type childBudget struct{ used, limit int }

// hasRoom reports whether the transaction may take another child. It may always take one.
func (b *childBudget) hasRoom() bool { return b.used == 0 || b.used < b.limit }

func (b *childBudget) add(bytes int) { b.used += childOverhead + bytes }

// childResult is what a child that has finished gives to the function ended.
type childResult struct {
	number  uint64
	data    []byte
	failure error
}

// tendChildren collects some children and starts others, in the transaction of ctx. It changes the Data, the Children and the Why
// of r. A run that goes forward decodes and encodes its data once, however many children there are.
func (d *sagaDriver) tendChildren(ctx context.Context, s *sagaStep, r *sagaRecord) error {
	program, err := runRef{caller: d.sagaGrain, saga: s.child}.program()
	if err != nil {
		return err
	}

	c := &r.Children
	budget := childBudget{limit: childBatchBytes >> d.batchHalvings}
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

// collectChildren takes the results of some children that have finished. It skips those that turn out to be running.
func (d *sagaDriver) collectChildren(ctx context.Context, program *sagaProgram, c *sagaChildren, budget *childBudget) ([]childResult, error) {
	var results []childResult
	for n := 0; n < childBatch && len(c.Ended) > 0 && budget.hasRoom(); n++ {
		number := c.Ended[0]
		c.Ended = c.Ended[1:]

		child := d.child(number)
		reply, err := child.call(ctx, opCollect, sagaRequest{})
		if err != nil {
			return nil, err
		}
		if reply.Run.unfinished() {
			continue
		}
		budget.add(len(reply.Run.Data) + len(reply.Run.Cause))

		result := childResult{number: number, data: reply.Run.Data}
		switch reply.Run.Phase {
		case 0:
			result.failure = ErrNoRun
		case Compensated, Abandoned:
			result.failure = child.failure(program, &reply.Run)
		}
		results = append(results, result)
		c.Running = slices.DeleteFunc(c.Running, func(n uint64) bool { return n == number })
	}

	return results, nil
}

// startChildren starts some children, and sets c.Waiting. data is the parent's, decoded.
func (d *sagaDriver) startChildren(ctx context.Context, s *sagaStep, program *sagaProgram, c *sagaChildren, data any, budget *childBudget) error {
	exhausted := false
	for n := 0; n < childBatch && len(c.Running) < s.atOnce && budget.hasRoom(); n++ {
		child, more, err := s.children.next(data, int(c.Started), program.codec)
		if err != nil {
			return err
		}
		if !more {
			exhausted = true
			break
		}

		// The child checks this too, but its data may not even fit into the call.
		if len(child) > maxSagaData {
			return fmt.Errorf("child %d of saga %s: %w", c.Started, s.child, tooMuchData(len(child)))
		}
		budget.add(len(child))

		parent := sagaParent{Saga: d.program.name, Run: d.GrainID().Key(), Number: c.Started}
		if _, err := d.child(c.Started).call(ctx, opStartChild, sagaRequest{Data: child, Parent: parent}); err != nil {
			return err
		}
		c.Running = append(c.Running, c.Started)
		c.Started++
	}
	c.Waiting = len(c.Ended) == 0 && (exhausted || len(c.Running) >= s.atOnce)

	return nil
}

// checkChildren finds the children that have finished or are lost, as after the restore of a partial backup.
func (d *sagaDriver) checkChildren(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	children := d.runningChildren()
	replies, errs, ok := callOutsideTurn(ctx, children, opStatus, sagaRequest{})
	if !ok {
		return errLeaving
	}
	if i := slices.IndexFunc(errs, isChildSagaMissing); i >= 0 {
		return d.childrenFailed(ctx, plan, s, fmt.Errorf("asking for a child: %w", errs[i]), false)
	}

	return d.change(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		for i, number := range d.seen.Children.Running {
			if errs[i] == nil && !replies[i].Run.unfinished() || errors.Is(errs[i], ErrNoRun) {
				r.childEnded(d.GrainID().Key(), children[i].id, number)
			}
		}
		r.Children.Check = false
		return nil
	})
}
