package regions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// requestTimeout bounds each operation.
const requestTimeout = 4 * time.Second

// startWorkloads begins operations at random silos until ctx ends.
func (w *world) startWorkloads(ctx context.Context) {
	// The pauses grow, so that a long run costs little more than a short one.
	repeat := func(workload string, pause time.Duration, operation func(*linked.Process)) {
		if !w.Plan.On(workload) {
			return
		}

		w.load.Go(func() {
			for ; backoff.Sleep(ctx, model.UpTo(pause)); pause += pause / 8 {
				if serving := w.serving(); len(serving) > 0 {
					w.load.Go(func() { operation(model.Pick(serving...)) })
				}
			}
		})
	}

	repeat("posts", 700*time.Millisecond, w.post)
	repeat("posts", 1200*time.Millisecond, w.readPosts)
	repeat("notes", 900*time.Millisecond, w.writeNote)
	repeat("pins", 600*time.Millisecond, w.writePin)
	repeat("shared-forms", 4*time.Second, w.fillForm)
	repeat("diaries", 3*time.Second, w.useDiary)
	repeat("tokens", 500*time.Millisecond, w.useToken)
}

// write is a transaction or a plain write. It adds its id to each of its notes.
type write struct {
	id     int64
	origin *linked.Cluster
	notes  []wire.ID
	isPin  bool

	isPost bool
	closes *write // the post that this post removes from the open ones, or nil
	fields []int  // those of a form that it sets

	// world.mu guards these. causes is what the origin had before, and is set when that has the write.
	causes  []*write
	refused bool // its error has said that it had no effect
}

func (wr *write) String() string { return fmt.Sprintf("write %d of %s", wr.id, wr.origin.ID) }

// register gives a write its id and its notes, before it is made.
func (w *world) register(p *linked.Process, wr *write, notes int) {
	wr.id = w.Tick()
	wr.origin = p.Cluster

	w.mu.Lock()
	defer w.mu.Unlock()

	for i := range notes {
		id := wire.NewID(w.familyOf(wr).Name, fmt.Sprint(wr.id, "-", i))
		wr.notes = append(wr.notes, id)
		w.writeOf[id] = wr
	}
	w.writes = append(w.writes, wr)
}

func (w *world) familyOf(wr *write) variable.Family[string, *variable.SetHandle[int64]] {
	if wr.isPin {
		return w.pins
	}

	return w.notes
}

// addNotes writes the notes of a write.
func (w *world) addNotes(ctx context.Context, p *linked.Process, wr *write) error {
	for _, id := range wr.notes {
		err := w.familyOf(wr).At(p, id.Key()).Add(ctx, wr.id)
		if err != nil {
			return err
		}
	}

	return nil
}

// shows reads one note of a write.
func (w *world) shows(ctx context.Context, p *linked.Process, wr *write, note wire.ID) (bool, error) {
	return w.familyOf(wr).At(p, note.Key()).Contains(ctx, wr.id)
}

// perform makes a write, checks that its outcome is what the ledger of its origin has, and reports whether it succeeded.
func (w *world) perform(p *linked.Process, what string, wr *write, operation func(context.Context) error) bool {
	err := w.do(p, what, wr, operation)

	w.mu.Lock()
	defer w.mu.Unlock()

	wr.refused = isRefusal(err)
	if err != nil && !wr.refused {
		w.lastInDoubt = time.Now()
	}

	committed := w.histories[p.Cluster].has(wr)
	if err == nil && !committed || wr.refused && committed {
		w.Fail("errors", "%v has the error %v, but is committed: %v", wr, err, committed)
	}

	return err == nil
}

var errCallerEnded = errors.New("the caller's process has ended")

// do runs an operation, and counts its outcome under the name what. subject is for the history.
func (w *world) do(p *linked.Process, what string, subject any, operation func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(p.Context(), requestTimeout)
	defer cancel()

	began := time.Now()
	err := operation(ctx)
	if !p.Runs() {
		return errCallerEnded
	}

	outcome := "unknown"
	if err == nil {
		outcome = "succeeded"
	} else if isRefusal(err) {
		outcome = "failed"
	}
	w.Count(what + plan.OutcomeSeparator + outcome)
	w.Note("%v: %s, %v, since %.3f s: %v", p.Run, what, subject, time.Since(began).Seconds(), err)

	if err == nil && what != awaitingToken {
		w.checkJoined(p.Cluster)
	}
	if err != nil && !errors.Is(err, variable.ErrDeleted) && what != awaitingToken && what != readWithToken {
		w.checkAvailability(p, began, what, err)
	}

	return err
}

// isRefusal reports whether an operation has surely had no effect.
func isRefusal(err error) bool {
	for _, refusal := range []error{wire.ErrNotExecuted, wire.ErrAborted, wire.ErrDeleted, wire.ErrSessionLost} {
		if errors.Is(err, refusal) {
			return !errors.Is(err, wire.ErrUnknown)
		}
	}

	return false
}

// harmlessLag is the lag of a log for which a silo waits, instead of refusing an operation.
const harmlessLag = 200 * time.Millisecond

// checkAvailability fails unless an operation's own cluster has given it a reason to fail. The state of the links is no reason.
func (w *world) checkAvailability(p *linked.Process, began time.Time, what string, err error) {
	isSlow := max(w.Millis("ledger-lag-ms"), w.Millis("view-lag-ms"), w.Millis("point-ms")) > harmlessLag
	if isSlow || !p.Cluster.CalmSince(began.Add(-time.Second)) {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if since := w.histories[p.Cluster].servesSince; !since.IsZero() && since.Before(began) {
		w.Fail("availability", "%v: %s fails, although its cluster is healthy and has served before: %v", p.Run, what, err)
	}
}

// writeNote makes a plain write with a session, and keeps its token.
func (w *world) writeNote(p *linked.Process) {
	wr := &write{}
	w.register(p, wr, 1)

	session := &variable.Session{}
	written := w.perform(p, "write a note", wr, func(ctx context.Context) error {
		return w.addNotes(variable.WithSession(ctx, session), p, wr)
	})

	if written {
		w.keepToken(wr, session.Token())
	}
}

// writePin writes a variable of which each region has one replica.
func (w *world) writePin(p *linked.Process) {
	wr := &write{isPin: true}
	w.register(p, wr, 1)

	w.perform(p, "write a pin", wr, func(ctx context.Context) error { return w.addNotes(ctx, p, wr) })
}

// pickRecent returns one of the last few of a list, or nil.
func pickRecent[T any](all []*T) *T {
	if len(all) == 0 {
		return nil
	}

	return model.Pick(all[max(0, len(all)-4):]...)
}
