package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/guard"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file asks AuthorizeRead whether a device may hold a variable: at each fetch, for each key of a held key range that the silo
// reports to the device, and again at intervals of Guest.Every (reauthorize). The hooks, Authorize and AuthorizeRead, are called
// without Holds.mu. A refusal makes the device delete its copy. A hook that is undecided only makes the device fetch again.
//
// A record is the built-in variable in which a dataflow process records what it has written. It names other variables, so reading
// it requires permission to read them.

// isRefusal reports whether an authorization error is final. A hook that could not decide returns wire.ErrNotExecuted or a
// context error, and a device discards nothing because of such an error.
func isRefusal(err error) bool {
	return errors.Is(err, wire.ErrDenied) && !errors.Is(err, wire.ErrNotExecuted) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}

// reasonOf returns the text of an error without the suffix of wire.ErrDenied. The device adds that itself.
func reasonOf(err error) string { return strings.TrimSuffix(err.Error(), ": "+wire.ErrDenied.Error()) }

const (
	// hookTimeout is how long one call of Authorize or AuthorizeRead may take. The device then asks again.
	hookTimeout = 5 * time.Second
	// hookDelay is how long a variable waits for the hook of the previous variable.
	hookDelay = 100 * time.Millisecond
)

// authorizeEach asks whether the device may hold each variable, and returns when all hooks have returned. It asks in order, but
// moves on to the next variable after hookDelay: a slow hook must not delay the revocation of other variables. So onDecision may be
// called from several goroutines. It is not called for a hook that panics.
func (d *deviceSession) authorizeEach(ids []wire.ID, onDecision func(i int, err error)) {
	ctx := d.node.Session.Context()
	var wg sync.WaitGroup
	defer wg.Wait()

	for i, id := range ids {
		if d.node.AuthorizeRead == nil {
			onDecision(i, d.mayHold(ctx, id))
			continue
		}

		done := make(chan struct{})
		wg.Go(func() {
			defer close(done)
			d.runRecovering(func() { onDecision(i, d.mayHold(ctx, id)) })
		})

		select {
		case <-done:
		case <-time.After(hookDelay):
		}

		if ctx.Err() != nil {
			return
		}
	}
}

// mayRead asks the hook, with a timeout of hookTimeout.
func (d *deviceSession) mayRead(ctx context.Context, id wire.ID) error {
	if d.node.AuthorizeRead == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()

	return undecidedIfTimedOut(ctx, d.node.MayRead(ctx, wire.Reading{Variable: id}))
}

// undecidedIfTimedOut keeps the error of a hook that has timed out from counting as a refusal. A database may report a timeout
// with an error of its own.
func undecidedIfTimedOut(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	return fmt.Errorf("authorization has not decided in time: %s: %w", reasonOf(err), ctx.Err())
}

// mayHold asks whether the device may hold a variable. The record of what a process has written for a key may be held by
// principals that may read that key, and all variables that the record names.
func (d *deviceSession) mayHold(ctx context.Context, id wire.ID) error {
	kinds := d.holds.config.Kinds
	if kinds[id.Kind()].Variable() == nil {
		return d.holds.unknownKind(id.Kind())
	}
	if err := guard.ClosedVariable(id); err != nil {
		return err
	}
	if id.Kind() != record.Name {
		return d.mayRead(ctx, id)
	}

	// A record's key consists of the name of the process, and the key for which the process runs. Process.Of is the family of
	// that key.
	name, key, _ := record.Split(id.Key())
	process := kinds[name].Process()
	if process == nil {
		return fmt.Errorf("process %s: %w", name, wire.ErrNoSuchKind)
	}

	d.holds.mu.Lock()
	named := slices.Clone(d.recordVariables[id])
	d.holds.mu.Unlock()

	if process.Of != "" {
		named = append(named, wire.NewID(process.Of, key))
	}

	for _, v := range named {
		if err := d.mayRead(ctx, v); err != nil {
			return err
		}
	}

	return nil
}

// maySee asks whether the device may see a delta of a variable that it may hold. Only a record needs this check, because its
// delta may name further variables.
func (d *deviceSession) maySee(ctx context.Context, id wire.ID, delta []byte) error {
	if id.Kind() != record.Name || d.node.AuthorizeRead == nil {
		return nil
	}

	named, err := record.Variables(delta)
	for _, v := range named {
		err = d.mayRead(ctx, v)
		if err != nil {
			break
		}

		d.holds.mu.Lock()
		if d.allowed(id) && !slices.Contains(d.recordVariables[id], v) {
			if d.recordVariables == nil {
				d.recordVariables = map[wire.ID][]wire.ID{}
			}
			d.recordVariables[id] = append(d.recordVariables[id], v)
		}
		d.holds.mu.Unlock()
	}

	return err
}

// reauthorize authorizes everything that the device holds again, on the goroutine of deviceSession.timer. The device deletes the
// variables that are now refused.
func (d *deviceSession) reauthorize() {
	h := d.holds
	h.mu.Lock()
	var ids []wire.ID
	for hld := range d.held.Values() {
		if hld.allowed {
			ids = append(ids, hld.id)
		}
	}
	h.mu.Unlock()

	d.authorizeEach(ids, func(i int, err error) {
		if err != nil {
			d.suspend(ids[i], err)
		}
	})

	h.mu.Lock()
	defer h.mu.Unlock()

	if !d.detached {
		// The permission for a prefix is checked when its keys are listed, which relistAll schedules. Confirmed tells the device
		// that it may keep everything that was not revoked.
		d.relistAll()
		d.backlog.Confirmed = true
		d.flushSoon()
		d.timer.Reset(d.node.Every)
	}
}

// suspend stops sending a variable. If authorization could not decide, the device keeps what it has and asks again.
func (d *deviceSession) suspend(id wire.ID, cause error) {
	d.holds.mu.Lock()
	defer d.holds.mu.Unlock()

	d.release(id)
	if isRefusal(cause) {
		d.backlog.Revoked = append(d.backlog.Revoked, device.Problem{Variable: id, Denied: true, Reason: reasonOf(cause)})
	} else {
		d.backlog.Stale = append(d.backlog.Stale, id)
	}

	d.flushSoon()
}
