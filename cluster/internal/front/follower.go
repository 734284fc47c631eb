package front

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file connects one request with the copy of its variable that all readers of the node share (package copies). The copy
// knows no rights. So a follower asks the Guard before it begins, before each update that it sends, and every few seconds.

const (
	// recheckEvery is how often the right to read is checked while a watch has nothing to send.
	recheckEvery = 5 * time.Second
	// smallRead is the size up to which a plain read decodes a state for itself, which is cheaper than starting a copy.
	smallRead = 64 << 10
)

// Guard checks the rights and quotas of a caller who shares copies of variables with other principals.
type Guard interface {
	// SharedCopies returns the copies, and the name under which Data.Hold is charged for them.
	SharedCopies() (_ *copies.Set, payer string)
	// BeginRead calls read as one request of the caller, if the caller may read the variable. The fetched bytes count as its work.
	BeginRead(ctx context.Context, id wire.ID, read func(context.Context) (fetched int, err error)) error
	// MayRead asks the rules again.
	MayRead(context.Context, wire.ID) error
	// WasRechecked says whether the application may have withdrawn rights to the variable in the last seconds.
	WasRechecked(wire.ID) bool
	// BeginWatch counts a watch until end, or refuses it.
	BeginWatch() (end func(), err error)
}

// shared returns the node's copies, or nil if the request cannot use them. It completes req with who pays.
func (v *variable) shared(ctx context.Context, req *copies.Request) (set *copies.Set) {
	req.Hold = v.Hold
	if v.Guard == nil {
		return copies.Of(ctx, v.Engine)
	}

	set, req.Payer = v.Guard.SharedCopies()
	return set
}

func (v *variable) beginRead(ctx context.Context, read func(context.Context) (fetched int, err error)) error {
	if v.Guard != nil {
		return v.Guard.BeginRead(ctx, v.id, read)
	}
	_, err := read(ctx)
	return err
}

// confirmRead checks the right again if it may have ended since beginRead. Call it after the data has been taken.
func (v *variable) confirmRead(ctx context.Context) error {
	if v.Guard == nil || !v.Guard.WasRechecked(v.id) {
		return nil
	}
	return v.Guard.MayRead(ctx, v.id)
}

// readOnce calls one of two functions: viaCopy with a reader of the shared copy, or alone with a form of its own. It uses the
// latter if the node shares no copies, for a deleted variable, and for a state of at most small bytes that has no copy yet.
func (v *variable) readOnce(ctx context.Context, req copies.Request, small int, viaCopy func(*copies.Reader) error, alone func(copies.Form) error) error {
	var r *copies.Reader
	var state []byte
	set := v.shared(ctx, &req)
	err := v.beginRead(ctx, func(ctx context.Context) (fetched int, err error) {
		if set == nil {
			state, err = v.state(ctx)
			return len(state), err
		}

		if small > 0 && !set.Has(req.Key) {
			a := set.Ask(ctx, v.id, small)
			fetched = len(a.State) + a.Withheld
			if a.Err != nil || fetched <= small {
				state = a.State
				return fetched, a.Err
			}
		}

		var more int
		r, more, err = set.Open(ctx, req)
		if errors.Is(err, wire.ErrDeleted) { // Only watches fail for that.
			a := set.Ask(ctx, v.id, 0)
			state = a.State
			err = a.Err
		}

		return fetched + more, err
	})
	if err != nil {
		return err
	}

	if r != nil {
		defer r.Close()
		err = viaCopy(r)
	} else {
		form, release, refusal := req.Decode(state)
		if refusal != nil {
			return refusal
		}
		defer release()

		err = alone(form)
	}

	if err != nil {
		return err
	}

	return v.confirmRead(ctx)
}

// follower is the reader of a watch. One goroutine at a time may use it.
type follower struct {
	*copies.Reader
	of       *variable
	ticker   *time.Ticker     // nil without a Guard
	due      <-chan time.Time // of the ticker
	endWatch func()
	begun    bool // check has been called
}

// follow returns a follower of a copy that is as fresh as the replica.
func (v *variable) follow(ctx context.Context, req copies.Request) (_ *follower, err error) {
	f := &follower{of: v, endWatch: func() {}}
	set := v.shared(ctx, &req)
	if set == nil {
		set = copies.Private(ctx, v.Engine.Read)
	}

	if v.Guard != nil {
		f.endWatch, err = v.Guard.BeginWatch()
		if err != nil {
			return nil, err
		}
	}

	if err := v.beginRead(ctx, func(ctx context.Context) (fetched int, err error) {
		f.Reader, fetched, err = set.Open(ctx, req)
		return fetched, err
	}); err != nil {
		f.endWatch()
		return nil, err
	}

	if v.Guard != nil {
		f.ticker = time.NewTicker(recheckEvery)
		f.due = f.ticker.C
	}

	return f, nil
}

func (f *follower) close() {
	if f.ticker != nil {
		f.ticker.Stop()
	}
	f.Close()
	f.endWatch()
}

// wait returns when the copy may have changed, or interrupt has a value.
func (f *follower) wait(ctx context.Context, interrupt <-chan struct{}) error {
	select {
	case <-f.Woken():
	case <-f.due:
		return f.check(ctx)
	case <-interrupt:
	case <-ctx.Done():
	}

	return ctx.Err()
}

// check returns an error if the caller may no longer read. Call it between taking a change and sending it, so that no change
// from after the end of a right is sent. If the rules cannot be evaluated, it retries for as long as a copy would.
func (f *follower) check(ctx context.Context) error {
	if !f.begun || f.of.Guard == nil {
		f.begun = true
		return f.of.confirmRead(ctx)
	}

	for began := time.Now(); ; {
		err := f.of.Guard.MayRead(ctx, f.of.id)
		if !copies.IsTransient(err) || time.Since(began) > copies.Patience {
			return err
		}
		if !backoff.Sleep(ctx, copies.RetryPause) {
			return ctx.Err()
		}
	}
}
