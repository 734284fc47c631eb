package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file asks Authorize about the changes of a push, on the push's goroutine. authorize first asks once for each variable.
// propose (push.go) then goes through the changes in order, and calls dependsOnUncommitted and decisionFor for each. The hook is
// asked again only if it has looked at the operation, or has read a variable that has changed since. A hook that hangs for one
// variable moves to the background, so that the device's other changes can proceed.
//
// The hook is the application's Authorize, together with the rules. A no-op change (device.Void) is a placeholder without an
// effect. A wire.Asked is the hook's context: it supplies the operation, and records what the hook has looked at.

const (
	// authorizeBudget is how long one push keeps starting calls of Authorize for further variables. After these first calls, the
	// push has the same time again for calls about further changes of those variables. The remaining changes have to wait.
	authorizeBudget = time.Second
	// maxSlowChecks limits the number of variables per device for which Authorize is called in the background.
	maxSlowChecks = 64
)

var (
	errNotAsked           = errors.New("the silo is still authorizing other changes of this device")
	errPushOutOfTime      = errors.New("the push has run out of time")
	errDependsOnPostponed = errors.New("whether it is allowed depends on another change of this device, which waits")
)

// authResult is the result of Authorize for one change. It applies to all changes of the variable, unless perChange is set.
type authResult struct {
	decision  error // nil allows the change; isRefusal distinguishes a refusal from a delay
	op        []byte
	perChange bool      // the hook has looked at op
	reads     []wire.ID // the variables that the hook has read
	outdated  bool      // those variables may have changed since, so ask again
}

// pushAuth is the authorization state of one push. A hook sees only what is committed, because the ledger may still refuse a
// change. So if the hook of a change reads a variable that earlier changes write, those changes go to the ledger first, as an
// entry of their own.
type pushAuth struct {
	deviceSession *deviceSession
	device        uint64                 // the id of the device that pushes
	decisions     map[wire.ID]error      // errors that apply to all changes of a variable; nil if each change is authorized separately
	results       map[wire.ID]authResult // the last result for each variable
	deadline      time.Time              // after this, the hook is asked about no further change

	hasProgress bool             // some change has a final decision, so the push makes progress
	changed     map[wire.ID]bool // variables with allowed changes that are not in the ledger yet
}

// authorize asks about the first change of each variable. It begins where the last push ran out of time, so that a variable for
// which Authorize hangs does not keep the others waiting.
func (d *deviceSession) authorize(ctx context.Context, deviceID uint64, changes []commit.Change) *pushAuth {
	auth := &pushAuth{deviceSession: d, device: deviceID, decisions: map[wire.ID]error{}, results: map[wire.ID]authResult{}, changed: map[wire.ID]bool{}}
	ops := map[wire.ID][]byte{}

	// Iterating backwards leaves the first operation of each variable that is not a no-op, if there is one.
	for i := len(changes) - 1; i >= 0; i-- {
		if c := &changes[i]; ops[c.Variable] == nil || !device.Void(c) {
			ops[c.Variable] = c.Op
		}
	}

	start := time.Now()
	first := max(0, slices.IndexFunc(changes, func(c commit.Change) bool { return c.Variable == d.notAsked }))
	d.notAsked = wire.ID{}
	for i := range changes {
		id := changes[(first+i)%len(changes)].Variable
		if _, seen := auth.results[id]; seen {
			continue
		}

		// A variable in d.slowChecks has timed out before, so it is authorized in the background. If the hook times out now, the
		// variable gets a nil entry there, and the next push starts the background call.
		var result authResult
		if _, slow := d.slowChecks[id]; slow {
			result = d.authorizeInBackground(ctx, id, ops[id])
		} else if time.Since(start) > authorizeBudget {
			result.decision = errNotAsked
			if d.notAsked.IsZero() {
				d.notAsked = id
			}
		} else {
			result = d.authorizeChange(ctx, id, ops[id])
			if errors.Is(result.decision, context.DeadlineExceeded) && len(d.slowChecks) < maxSlowChecks {
				if d.slowChecks == nil {
					d.slowChecks = map[wire.ID]*backgroundCheck{}
				}
				d.slowChecks[id] = nil
			}
		}

		// A refusal applies to all changes of the variable only if the hook has looked neither at the operation nor at a
		// variable.
		auth.results[id] = result
		if !isRefusal(result.decision) || !result.perChange && len(result.reads) == 0 {
			auth.decisions[id] = result.decision
		}
	}

	auth.deadline = time.Now().Add(authorizeBudget)
	return auth
}

// resultFor returns the result of Authorize for the next change. It calls the hook only if the last result for the variable does
// not apply.
func (a *pushAuth) resultFor(ctx context.Context, c *commit.Change) authResult {
	result := a.results[c.Variable]
	switch {
	case a.decisions[c.Variable] == errNotAsked && a.hasProgress: // later changes must not overtake it
		return authResult{decision: errPushOutOfTime}
	case a.decisions[c.Variable] != nil:
		return authResult{decision: a.decisions[c.Variable]}
	case result.perChange && device.Void(c): // a no-op change has no effect
		return authResult{}
	case !result.outdated && (!result.perChange || bytes.Equal(result.op, c.Op)):
		return result
	case a.hasProgress && time.Now().After(a.deadline):
		return authResult{decision: errPushOutOfTime}
	}

	result = a.deviceSession.authorizeChange(ctx, c.Variable, c.Op)
	a.results[c.Variable] = result
	return result
}

// readsUncommitted reports whether the hook has read a variable whose allowed changes are not in the ledger yet.
func (a *pushAuth) readsUncommitted(result authResult) bool {
	return slices.ContainsFunc(result.reads, func(id wire.ID) bool { return a.changed[id] })
}

// dependsOnUncommitted reports whether the push's earlier changes have to go to the ledger before c is authorized.
func (a *pushAuth) dependsOnUncommitted(ctx context.Context, c *commit.Change) bool {
	return a.readsUncommitted(a.resultFor(ctx, c))
}

// markCommitted records that the earlier changes are now in the ledger. The results that depend on them become outdated.
func (a *pushAuth) markCommitted() {
	for id, result := range a.results {
		if a.readsUncommitted(result) {
			result.outdated = true
			a.results[id] = result
		}
	}

	clear(a.changed)
}

// decisionFor returns the decision on the next change: nil, a refusal, or the reason why it has to wait. A refusal becomes a wait
// if the hook has read a variable whose changes are still to come (push_postponed.go).
func (a *pushAuth) decisionFor(ctx context.Context, c *commit.Change) error {
	d, id, result := a.deviceSession, c.Variable, a.resultFor(ctx, c)

	// A relayed change was made by another device. Such changes do not arrive in causal order, so a refusal may be premature.
	relayed := c.Opening.Device != a.device && !device.Void(c)
	switch {
	case result.decision == nil && relayed:
		d.postponed.lastRelayed = time.Now()
	case result.decision != nil && d.postponed.isBlocked(id, result.reads),
		relayed && isRefusal(result.decision) && d.postponed.expectsDependency(id, result.reads):
		result.decision = errDependsOnPostponed
	}

	waits := result.decision != nil && !isRefusal(result.decision)
	d.postponed.record(id, waits)
	if waits {
		a.decisions[id] = result.decision
		if result.decision == errDependsOnPostponed {
			d.postponed.markDependent(id)
		}
	} else {
		a.hasProgress, a.changed[id] = true, a.changed[id] || result.decision == nil
	}

	return result.decision
}

// authorizeChange authorizes one change within hookTimeout, and records what the hook has looked at.
func (d *deviceSession) authorizeChange(ctx context.Context, id wire.ID, op []byte) authResult {
	return d.authorizeChangeAfter(ctx, id, op, nil)
}

// authorizeChangeAfter is authorizeChange for a change that follows other changes of its group.
func (d *deviceSession) authorizeChangeAfter(ctx context.Context, id wire.ID, op []byte, earlier []commit.Change) authResult {
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()

	var mu sync.Mutex
	reads := map[wire.ID]bool{}
	asked := &wire.Asked{Op: op, Reads: func(id wire.ID) {
		mu.Lock()
		defer mu.Unlock()
		reads[id] = true
	}}

	// An operation refers to dots by the names that the device gave them, but replicas know them by the ledger's names.
	// Asked.Names translates them for rules.
	asked.Names = func(run crdt.Run, each func(crdt.Run)) error {
		err := d.translateDots(id, earlier, run, each)
		if err != nil { // the change that created the dots may be in this push, or the silo's ledger may lag
			asked.Reads(id)
			asked.Doubt.Store(true)
		}

		return err
	}

	asked.Admits = func(ctx context.Context, op []byte) error { return d.checkOperation(ctx, id, op) }

	// Both functions need config.Became, which looks up the dots that the ledger has assigned to a device's dots.
	if d.holds.config.Became == nil {
		asked.Names = nil
		asked.Admits = nil
	}

	// Asked.Weigh checks the memory that the operation will decode to. The caller has already checked small operations.
	sizeCheck := &lazySizeCheck{checkDecodedSize: func() error { return d.checkDecodedSize(id, op) }}
	if len(op) > maxSmallBody {
		asked.Weigh = sizeCheck.result
	}

	result := authResult{decision: undecidedIfTimedOut(ctx, d.mayChange(wire.Asking(ctx, asked), id)), op: op}
	if sizeCheck.errIfChecked() != nil {
		result.decision = wire.Denied(id, errChangeTooLarge)
	}

	mu.Lock()
	defer mu.Unlock()

	for id := range reads {
		result.reads = append(result.reads, id)
	}

	result.perChange = asked.Looked.Load()
	return result
}

// backgroundCheck is a call of Authorize that no push waits for. The other fields are set when done is closed.
type backgroundCheck struct {
	done chan struct{}
	authResult
	finishedAt time.Time
}

var errStillAuthorizing = fmt.Errorf("authorization has not decided in time: %w", context.DeadlineExceeded)

// authorizeInBackground returns the result of a background call that ended recently. If there is none, it starts a call unless
// one is already running, and makes the change wait. So a hook that keeps hanging for one variable delays the other variables
// only once.
func (d *deviceSession) authorizeInBackground(ctx context.Context, id wire.ID, op []byte) authResult {
	if check := d.slowChecks[id]; check != nil {
		select {
		case <-check.done:
		default:
			return authResult{decision: errStillAuthorizing}
		}

		if time.Since(check.finishedAt) < hookTimeout && !errors.Is(check.decision, context.DeadlineExceeded) {
			delete(d.slowChecks, id)
			// The variables that the hook has read may have changed since, so resultFor asks again before an error counts.
			check.outdated = check.decision != nil && len(check.reads) > 0
			return check.authResult
		}
	}

	check := &backgroundCheck{done: make(chan struct{}), authResult: authResult{decision: errStillAuthorizing}}
	d.slowChecks[id] = check

	go d.runRecovering(func() {
		defer close(check.done)
		check.authResult = d.authorizeChange(ctx, id, op)
		check.finishedAt = time.Now()
	})

	return authResult{decision: errStillAuthorizing}
}

// mayChange returns an error if a change of a variable is refused or has to wait.
func (d *deviceSession) mayChange(ctx context.Context, id wire.ID) error {
	config := &d.holds.config
	k := config.Kinds[id.Kind()].Variable()
	switch {
	case variablehost.CheckID(id) != nil:
		return variablehost.CheckID(id)
	case k == nil:
		return d.holds.unknownKind(id.Kind())
	}

	if err := config.MayHandIn(id.Kind()); err != nil {
		return err
	}
	if id.Kind() == record.Name || !k.Family && id.Key() != "" {
		return fmt.Errorf("no device writes %v: %w", id, wire.ErrDenied)
	}

	return d.node.MayWrite(ctx, id)
}
