package txn

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file runs a step of Children. The parent starts children and collects their results in its own transactions, so each is
// counted once. A child that has finished only tells its parent, which wakes it, and is kept until the parent has collected it.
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
	// parentCheck is how often a child that is not collected asks whether its parent still waits for it.
	parentCheck = 24 * time.Hour
)

// childID returns the id of a child of the present step. The hash keeps others from starting a run with that id first.
func (r *sagaRecord) childID(parent string, number uint64) string {
	hash := sha256.Sum256(fmt.Appendf(nil, "%s/%d", r.keyOf(nameOf(r.Step)), number))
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
	if was := d.seen.Children.Saga; was != s.child {
		return d.failed(ctx, plan, s, fmt.Errorf("the step has started runs of saga %s, and this build names %s: restore it", was, s.child), false)
	}
	if d.seen.Phase == Compensating && !d.seen.Children.Cancelled {
		return d.cancelChildren(ctx, plan, s)
	}
	if d.seen.Children.Check {
		return d.checkChildren(ctx)
	}
	var next sagaRecord
	return d.transact(ctx, plan, s, func(ctx context.Context) (err error) {
		if next, err = d.run.Read(ctx); err == nil {
			err = d.tendChildren(ctx, s, &next)
		}
		return err
	}, func(r *sagaRecord, now time.Time) error {
		if c := next.Children; c.Waiting && len(c.Running) == 0 {
			r.Children = sagaChildren{}
			if r.Phase == Running { // Children that have completed are not compensated.
				r.Undo = slices.DeleteFunc(r.Undo, func(label string) bool { return label == s.label })
			}
			return r.succeed(plan, s, next.Data, now)
		}
		r.Change++
		r.Data, r.Children, r.Tries, r.Spent, r.Error = next.Data, next.Children, 0, 0, ""
		return nil
	})
}

// tendChildren collects some children and starts others, in the transaction of ctx. It changes the Data and the Children of r.
func (d *sagaDriver) tendChildren(ctx context.Context, s *sagaStep, r *sagaRecord) error {
	program, err := runRef{caller: d.sagaGrain, saga: s.child}.program()
	if err != nil {
		return err
	}
	c := &r.Children
	for range min(len(c.Ended), childBatch) {
		if err := d.collectChild(ctx, s, program, r, c.Ended[0]); err != nil {
			return err
		}
		c.Ended = c.Ended[1:]
	}
	more := r.Phase == Running
	for n := 0; more && len(c.Running) < s.atOnce && n < childBatch; n++ {
		var child []byte
		r.Data, err = withData(d.program.data, r.Data, func(data any) (err error) {
			child, more, err = s.children.next(data, int(c.Started), program.codec)
			return err
		})
		if err == nil && more {
			parent := sagaParent{Saga: d.program.name, Run: d.GrainID().Key(), Number: c.Started}
			_, err = d.child(c.Started).call(ctx, opStartChild, sagaRequest{Data: child, Parent: parent})
			c.Running, c.Started = append(c.Running, c.Started), c.Started+1
		}
		if err != nil {
			return err
		}
	}
	c.Waiting = len(c.Ended) == 0 && (!more || len(c.Running) >= s.atOnce)
	return nil
}

// collectChild gives the result of a child to the function ended, unless the child is still running.
func (d *sagaDriver) collectChild(ctx context.Context, s *sagaStep, program *sagaProgram, r *sagaRecord, number uint64) error {
	child := d.child(number)
	reply, err := child.call(ctx, opCollect, sagaRequest{})
	if err != nil || reply.Run.unfinished() {
		return err
	}
	var failure error
	switch reply.Run.Phase {
	case 0:
		failure = ErrNoRun
	case Compensated, Abandoned:
		failure = child.failure(program, &reply.Run)
	}
	r.Children.Running = slices.DeleteFunc(r.Children.Running, func(n uint64) bool { return n == number })
	r.Data, err = withData(d.program.data, r.Data, func(data any) error {
		return s.children.ended(data, int(number), program.codec, reply.Run.Data, failure)
	})
	return err
}

// cancelChildren cancels all children that are running. One that has passed its pivot goes on.
func (d *sagaDriver) cancelChildren(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	_, errs, ok := callOutsideTurn(ctx, d.runningChildren(), opCancel, sagaRequest{})
	if !ok {
		return errLeaving
	}
	for _, err := range errs {
		if err != nil && !errors.Is(err, ErrTooLate) && !errors.Is(err, ErrNoRun) {
			return d.failed(ctx, plan, s, fmt.Errorf("cancelling a child: %w", err), false)
		}
	}
	return d.change(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		r.Change++
		r.Children.Cancelled = true
		return nil
	})
}

// checkChildren finds the children that have finished or are lost, as after the restore of a partial backup.
func (d *sagaDriver) checkChildren(ctx context.Context) error {
	children := d.runningChildren()
	replies, errs, ok := callOutsideTurn(ctx, children, opStatus, sagaRequest{})
	if !ok {
		return errLeaving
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

// tellParent tells the parent of a finished run. If the parent no longer waits, the run is kept like any other.
func (d *sagaDriver) tellParent(ctx context.Context) error {
	parent := d.seen.Parent
	to := []runRef{{d.sagaGrain, parent.Saga, parent.Run}}
	replies, errs, ok := callOutsideTurn(ctx, to, opChildEnded, sagaRequest{Name: d.GrainID().Key(), Parent: parent})
	if !ok {
		return errLeaving
	}
	isDropped := errors.Is(errs[0], wire.ErrNoSuchKind) && time.Since(d.seen.Ended) > parentCheck // It is no mere deployment.
	if errs[0] != nil && !isDropped {
		return fmt.Errorf("telling the parent that the run has finished: %w", errs[0])
	}
	return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
		if r.Again = now.Add(parentCheck); !replies[0].Waits {
			r.leaveParent()
		}
		return nil
	})
}

// leaveParent lets a finished child be deleted when its Keep is over.
func (r *sagaRecord) leaveParent() {
	r.Change++
	r.Parent, r.Again = sagaParent{}, time.Time{}
}

// serveChildEnded is the parent's side of tellParent.
func (g *sagaGrain) serveChildEnded(ctx context.Context, q sagaRequest) (sagaReply, error) {
	return AtomicValue(ctx, g, func(ctx context.Context) (sagaReply, error) {
		r, err := g.run.Read(ctx)
		if err != nil || !r.childEnded(g.GrainID().Key(), q.Name, q.Parent.Number) {
			return sagaReply{}, err
		}
		return sagaReply{Waits: true}, g.storeAndWake(ctx, r, time.Now())
	})
}

// serveCollect is the child's side of collectChild. The reply has no phase if the run is lost.
func (g *sagaGrain) serveCollect(ctx context.Context) (sagaReply, error) {
	r, err := g.run.Read(ctx)
	if err != nil || r.Phase == 0 || r.unfinished() {
		return sagaReply{Run: sagaRecord{Phase: r.Phase}}, err
	}
	r.leaveParent()
	if err := g.storeAndWake(ctx, r, r.Due); err != nil {
		return sagaReply{}, err
	}
	g.leaveMemory() // The parent's block does not come back.
	return g.reply(r, true)
}
