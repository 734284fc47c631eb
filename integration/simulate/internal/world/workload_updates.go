package world

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// complaintWriter is a way to write a field with which the later of two sequential writes must win.
type complaintWriter struct {
	name          string
	inTransaction bool
	patches       bool
}

var (
	transactionalWriters = []complaintWriter{{"Update in a transaction", true, false}, {"Patch in a transaction", true, true}}
	plainWriters         = []complaintWriter{{"Patch", false, true}}
)

// reopenedComplaint is a complaint whose three writes were acknowledged one after the other.
type reopenedComplaint struct {
	created, closed, reopened *operation
	inTransactions            bool
}

// startUpdates creates complaints, closes each, and reopens it at another place. A replica that lags still shows the complaint as
// open. It must end up open all the same. Each complaint is used once, so no later write hides a lost one.
func startUpdates(w *world) workload {
	var complaints list[reopenedComplaint]
	w.repeat(3, 300*time.Millisecond, func() {
		if t, ok := w.reopenComplaint(pick(transactionalWriters, transactionalWriters, plainWriters)); ok {
			complaints.add(t)
		}
	})

	return workload{check: func() {
		w.everywhere("sequential-updates", func(ctx context.Context, c grains.Caller) error {
			all, err := app.Complaints.On(c).All(ctx)
			if err != nil {
				return err
			}

			shown := maps.Collect(all)
			for _, t := range complaints.all() {
				want := app.Complaint{ClosedBy: t.closed.id, ReopenedBy: t.reopened.id}
				if got := shown[t.created.id]; got != want && (t.inTransactions || !w.mayBeLost(t.closed)) {
					return fmt.Errorf("complaint %d is %+v after %v and %v", t.created.id, got, t.closed, t.reopened)
				}
			}
			return nil
		})
	}}
}

// reopenComplaint takes a new complaint through its writes, and reports whether all have succeeded.
func (w *world) reopenComplaint(writers []complaintWriter) (t reopenedComplaint, ok bool) {
	t.inTransactions = writers[0].inTransaction
	t.created = w.begin("create-complaint")
	key := t.created.id
	if !w.do(t.created, func(ctx context.Context, c grains.Caller) error {
		return txn.Atomic(ctx, c, func(ctx context.Context) error { return app.Complaints.On(c).Set(ctx, key, app.Complaint{}) })
	}) {
		return t, false
	}

	time.Sleep(pick(0, 200*time.Millisecond))
	t.closed, ok = w.writeComplaint(pick(writers...), key, true)
	if !ok {
		return t, false
	}

	time.Sleep(time.Microsecond) // Outside transactions, "later" means a later timestamp.
	t.reopened, ok = w.writeComplaint(pick(writers...), key, false)
	return t, ok
}

// writeComplaint closes or reopens a committed complaint at a random place.
func (w *world) writeComplaint(writer complaintWriter, key int64, closed bool) (*operation, bool) {
	o := w.begin("write-complaint %d closed=%v by %s", key, closed, writer.name)
	write := func(ctx context.Context, c grains.Caller) error {
		if writer.patches {
			return patchComplaint(ctx, c, key, closed, o.id)
		}
		return updateComplaint(ctx, c, key, closed, o.id)
	}

	ok := w.do(o, func(ctx context.Context, c grains.Caller) error {
		if !writer.inTransaction {
			return write(ctx, c)
		}

		err := txn.Atomic(ctx, c, func(ctx context.Context) error { return write(ctx, c) })
		if errors.Is(err, variable.ErrNoRecord) {
			w.fail("sequential-updates", "%v does not find the committed complaint: %v", o, err)
		}
		return err
	})
	return o, ok
}

func patchComplaint(ctx context.Context, c grains.Caller, key int64, closed bool, id int64) error {
	by := app.ComplaintReopenedBy
	if closed {
		by = app.ComplaintClosedBy
	}
	return app.Complaints.On(c).Patch(ctx, key, app.ComplaintClosed.To(closed), by.To(id))
}

func updateComplaint(ctx context.Context, c grains.Caller, key int64, closed bool, id int64) error {
	return app.Complaints.On(c).Update(ctx, key, func(t *app.Complaint) {
		t.Closed = closed
		if closed {
			t.ClosedBy = id
		} else {
			t.ReopenedBy = id
		}
	})
}
