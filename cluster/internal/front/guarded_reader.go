package front

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file connects one request to the copy of its variable that all readers on this silo or device (the node) share (package
// copies). The copy knows nothing about permissions. So a guardedReader asks the Guard before it starts, before each update that it
// sends, and every few seconds.

const (
	// recheckInterval is how often the permission to read is checked while a watch has nothing to send.
	recheckInterval = 5 * time.Second
	// smallReadBytes is the size up to which a single read decodes a state itself, which is cheaper than starting a shared copy.
	smallReadBytes = 64 << 10
)

// Guard checks the permissions and quotas of a caller who shares copies of variables with other principals.
type Guard interface {
	// SharedCopies returns the copies, and the name under which their memory is charged (Data.Hold).
	SharedCopies() (_ *copies.Set, payer string)
	// BeginRead calls read as one request of the caller, if the caller may read the variable. The fetched bytes count against the
	// caller's quota of work.
	BeginRead(ctx context.Context, id wire.ID, read func(context.Context) (fetched int, err error)) error
	// MayRead evaluates the rules again.
	MayRead(context.Context, wire.ID) error
	// WasRechecked reports whether the application may have revoked permissions for the variable in the last few seconds.
	WasRechecked(wire.ID) bool
	// BeginWatch counts a watch against the caller's quota until end is called, or refuses the watch.
	BeginWatch() (end func(), err error)
}

// sharedCopies returns the node's copies, or nil if the request cannot use them. It also sets the fields of req that say who is
// charged.
func (v *variable) sharedCopies(ctx context.Context, req *copies.Request) (set *copies.Set) {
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

// confirmRead checks the permission again if it may have been revoked since beginRead. Call it after the data has been read.
func (v *variable) confirmRead(ctx context.Context) error {
	if v.Guard == nil || !v.Guard.WasRechecked(v.id) {
		return nil
	}
	return v.Guard.MayRead(ctx, v.id)
}

// readOnce calls one of two functions: viaCopy with a reader of the shared copy, or direct with a decoded copy of its own. It uses
// direct if the node shares no copies, for a deleted variable, and for a state of at most maxDirectBytes that has no copy yet.
func (v *variable) readOnce(ctx context.Context, req copies.Request, maxDirectBytes int,
	viaCopy func(*copies.Reader) error, direct func(copies.Form) error) error {
	var r *copies.Reader
	var state []byte
	set := v.sharedCopies(ctx, &req)
	err := v.beginRead(ctx, func(ctx context.Context) (fetched int, err error) {
		if set == nil {
			state, err = v.state(ctx)
			return len(state), err
		}

		if maxDirectBytes > 0 && !set.Has(req.Key) {
			// Ask reads the variable once. If the state is larger than the limit, it may return only the size (Withheld).
			a := set.Ask(ctx, v.id, maxDirectBytes)
			fetched = len(a.State) + a.Withheld
			if a.Err != nil || fetched <= maxDirectBytes {
				state = a.State
				return fetched, a.Err
			}
		}

		var copyBytes int
		r, copyBytes, err = set.Open(ctx, req)
		if errors.Is(err, wire.ErrDeleted) { // Only watches fail for a deleted variable.
			a := set.Ask(ctx, v.id, 0)
			state = a.State
			err = a.Err
		}

		return fetched + copyBytes, err
	})
	if err != nil {
		return err
	}

	if r != nil {
		defer r.Close()
		err = viaCopy(r)
	} else {
		decoded, release, refusal := req.Decode(state)
		if refusal != nil {
			return refusal
		}
		defer release()

		err = direct(decoded)
	}

	if err != nil {
		return err
	}

	return v.confirmRead(ctx)
}

// guardedReader reads a shared copy for a watch. Only one goroutine at a time may use it.
type guardedReader struct {
	*copies.Reader
	variable   *variable
	ticker     *time.Ticker     // nil without a Guard
	ticks      <-chan time.Time // the ticker's channel
	endWatch   func()
	hasChecked bool // check has been called
}

// openReader returns a guardedReader of a shared copy that has caught up with the variable's replica.
func (v *variable) openReader(ctx context.Context, req copies.Request) (_ *guardedReader, err error) {
	f := &guardedReader{variable: v, endWatch: func() {}}
	set := v.sharedCopies(ctx, &req)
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
		f.ticker = time.NewTicker(recheckInterval)
		f.ticks = f.ticker.C
	}

	return f, nil
}

func (f *guardedReader) close() {
	if f.ticker != nil {
		f.ticker.Stop()
	}
	f.Close()
	f.endWatch()
}

// wait returns when the copy may have changed, or interrupt has a value.
func (f *guardedReader) wait(ctx context.Context, interrupt <-chan struct{}) error {
	select {
	case <-f.Woken():
	case <-f.ticks:
		return f.check(ctx)
	case <-interrupt:
	case <-ctx.Done():
	}

	return ctx.Err()
}

// check returns an error if the caller may no longer read. Call it between reading a change and sending it, so that no change is
// sent that was made after the permission ended. If the rules cannot be evaluated, it retries until the timeout
// copies.Patience has passed, as a shared copy does.
func (f *guardedReader) check(ctx context.Context) error {
	if !f.hasChecked || f.variable.Guard == nil {
		f.hasChecked = true
		return f.variable.confirmRead(ctx)
	}

	for start := time.Now(); ; {
		err := f.variable.Guard.MayRead(ctx, f.variable.id)
		if !copies.IsTransient(err) || time.Since(start) > copies.Patience {
			return err
		}
		if !backoff.Sleep(ctx, copies.RetryPause) {
			return ctx.Err()
		}
	}
}
