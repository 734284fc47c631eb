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
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file asks Authorize about the changes of a hand-in, on the hand-in's goroutine. authorize first asks once for each
// variable. propose (handin.go) then goes through the changes in order, and calls follows and of for each. The hook is asked
// again only if it has looked at the operation, or has read a variable that has changed since. A hook that hangs for one
// variable moves to the background, so that the device's other changes go on.

const (
	// authorizeTime is for how long one hand-in begins calls of Authorize for further variables, and again for further changes
	// of them. The remaining changes have to wait.
	authorizeTime = time.Second
	// maxSlow is for how many variables of one device Authorize is asked in the background.
	maxSlow = 64
)

var (
	errNotAsked = errors.New("the silo is still authorizing other changes of this device")
	errNoTime   = errors.New("the hand-in has had its time")
	errWaits    = errors.New("whether it is allowed depends on another change of this device, which waits")
)

// authResult is what Authorize has said of one change. It holds for all changes of the variable, unless perChange is set.
type authResult struct {
	verdict   error // nil allows; see refuses for the difference between a refusal and a delay
	op        []byte
	perChange bool      // the hook has looked at op
	reads     []wire.ID // the variables that the hook has read
	old       bool      // those variables may have changed since, so ask again
}

// handInAuth is the authorization of one hand-in. A hook sees only what is committed, because the ledger may yet refuse a change.
// So if the hook of a change reads what earlier ones change, these go to the ledger first, as an entry of their own.
type handInAuth struct {
	holder   *holder
	device   uint64                 // the id of the device that hands in
	verdicts map[wire.ID]error      // errors that hold for all changes of a variable; nil if each is judged alone
	found    map[wire.ID]authResult // the last result for each variable
	until    time.Time              // after this, the hook is asked about no further change

	begun   bool             // some change has a final verdict, so the hand-in makes progress
	changed map[wire.ID]bool // variables with allowed changes that are not in the ledger yet
}

// authorize asks about the first change of each variable. It begins where the last hand-in ran out of time, so that a
// variable for which Authorize hangs does not keep the others waiting.
func (d *holder) authorize(ctx context.Context, from uint64, changes []commit.Change) *handInAuth {
	j := &handInAuth{holder: d, device: from, verdicts: map[wire.ID]error{}, found: map[wire.ID]authResult{}, changed: map[wire.ID]bool{}}
	ops := map[wire.ID][]byte{}

	// Going backwards leaves the first operation of each variable that is not void, if there is one.
	for i := len(changes) - 1; i >= 0; i-- {
		if c := &changes[i]; ops[c.Variable] == nil || !device.Void(c) {
			ops[c.Variable] = c.Op
		}
	}

	began := time.Now()
	first := max(0, slices.IndexFunc(changes, func(c commit.Change) bool { return c.Variable == d.notAsked }))
	d.notAsked = wire.ID{}
	for i := range changes {
		id := changes[(first+i)%len(changes)].Variable
		if _, seen := j.found[id]; seen {
			continue
		}

		// A variable in d.slow has timed out before, so it is asked about in the background. If the hook times out now, the
		// variable gets a nil entry there, and the next hand-in starts the background call.
		var f authResult
		if _, slow := d.slow[id]; slow {
			f = d.askInBackground(ctx, id, ops[id])
		} else if time.Since(began) > authorizeTime {
			f.verdict = errNotAsked
			if d.notAsked.IsZero() {
				d.notAsked = id
			}
		} else {
			f = d.ask(ctx, id, ops[id])
			if errors.Is(f.verdict, context.DeadlineExceeded) && len(d.slow) < maxSlow {
				if d.slow == nil {
					d.slow = map[wire.ID]*backgroundCheck{}
				}
				d.slow[id] = nil
			}
		}

		// A refusal holds for all changes of the variable only if the hook has looked neither at the operation nor at a
		// variable.
		j.found[id] = f
		if !refuses(f.verdict) || !f.perChange && len(f.reads) == 0 {
			j.verdicts[id] = f.verdict
		}
	}

	j.until = time.Now().Add(authorizeTime)
	return j
}

// find returns what Authorize says of the next change. It calls the hook only if the last result for the variable does not
// apply.
func (j *handInAuth) find(ctx context.Context, c *commit.Change) authResult {
	f := j.found[c.Variable]
	switch {
	case j.verdicts[c.Variable] == errNotAsked && j.begun: // later changes must not overtake it
		return authResult{verdict: errNoTime}
	case j.verdicts[c.Variable] != nil:
		return authResult{verdict: j.verdicts[c.Variable]}
	case f.perChange && device.Void(c): // it has no effect
		return authResult{}
	case !f.old && (!f.perChange || bytes.Equal(f.op, c.Op)):
		return f
	case j.begun && time.Now().After(j.until):
		return authResult{verdict: errNoTime}
	}

	f = j.holder.ask(ctx, c.Variable, c.Op)
	j.found[c.Variable] = f
	return f
}

// outdates says whether the hook has read a variable whose allowed changes are not in the ledger yet.
func (j *handInAuth) outdates(f authResult) bool {
	return slices.ContainsFunc(f.reads, func(id wire.ID) bool { return j.changed[id] })
}

// follows says whether the earlier changes have to be committed before the next is judged.
func (j *handInAuth) follows(ctx context.Context, c *commit.Change) bool {
	return j.outdates(j.find(ctx, c))
}

// entered notes that the ledger has the earlier changes now. The results that depend on them become old.
func (j *handInAuth) entered() {
	for id, f := range j.found {
		if j.outdates(f) {
			f.old = true
			j.found[id] = f
		}
	}

	clear(j.changed)
}

// of returns the verdict on the next change: nil, a refusal, or why it has to wait. A refusal becomes a wait if the hook has
// read a variable whose changes are still to come (handin_postponed.go).
func (j *handInAuth) of(ctx context.Context, c *commit.Change) error {
	d, id, f := j.holder, c.Variable, j.find(ctx, c)

	// The device hands in a change of another device. Such changes come in no causal order, so a refusal may be premature.
	carried := c.Opening.Device != j.device && !device.Void(c)
	switch {
	case f.verdict == nil && carried:
		d.postponed.carried = time.Now()
	case f.verdict != nil && d.postponed.holdsUp(id, f.reads), carried && refuses(f.verdict) && d.postponed.expects(id, f.reads):
		f.verdict = errWaits
	}

	waits := f.verdict != nil && !refuses(f.verdict)
	d.postponed.note(id, waits)
	if waits {
		j.verdicts[id] = f.verdict
		if f.verdict == errWaits {
			d.postponed.follows(id)
		}
	} else {
		j.begun, j.changed[id] = true, j.changed[id] || f.verdict == nil
	}

	return f.verdict
}

// ask authorizes one change within hookTime, and records what the hook has looked at.
func (d *holder) ask(ctx context.Context, id wire.ID, op []byte) authResult {
	return d.askAfter(ctx, id, op, nil)
}

// askAfter is ask for a change that follows others of its group.
func (d *holder) askAfter(ctx context.Context, id wire.ID, op []byte, earlier []commit.Change) authResult {
	ctx, cancel := context.WithTimeout(ctx, hookTime)
	defer cancel()

	var mu sync.Mutex
	reads := map[wire.ID]bool{}
	a := &wire.Asked{Op: op, Reads: func(id wire.ID) {
		mu.Lock()
		defer mu.Unlock()
		reads[id] = true
	}}

	// An operation names dots as the device has made them, and replicas know them by the ledger's names. Names translates
	// for rules.
	a.Names = func(run crdt.Run, each func(crdt.Run)) error {
		err := d.became(id, earlier, run, each)
		if err != nil { // the change that has made the dots may be in this hand-in, or the silo's ledger may lag
			a.Reads(id)
			a.Doubt.Store(true)
		}

		return err
	}

	a.Admits = func(ctx context.Context, op []byte) error { return d.admits(ctx, id, op) }
	if d.holds.config.Became == nil {
		a.Names = nil
		a.Admits = nil
	}

	weighing := &lazyWeighing{weigh: func() error { return d.weigh(id, op) }}
	if len(op) > lightBody {
		a.Weigh = weighing.result
	}

	f := authResult{verdict: undecided(ctx, d.mayChange(wire.Asking(ctx, a), id)), op: op}
	if weighing.refused() != nil {
		f.verdict = wire.Denied(id, errWeighed)
	}

	mu.Lock()
	defer mu.Unlock()

	for id := range reads {
		f.reads = append(f.reads, id)
	}

	f.perChange = a.Looked.Load()
	return f
}

// backgroundCheck is a call of Authorize that no hand-in waits for. The other fields are set when done is closed.
type backgroundCheck struct {
	done chan struct{}
	authResult
	at time.Time
}

var errStillAuthorizing = fmt.Errorf("authorization has not decided in time: %w", context.DeadlineExceeded)

// askInBackground returns the result of a background call that has ended lately. Without one it starts a call, unless one is
// under way, and has the change wait. So a hook that keeps hanging for one variable delays the others only once.
func (d *holder) askInBackground(ctx context.Context, id wire.ID, op []byte) authResult {
	if a := d.slow[id]; a != nil {
		select {
		case <-a.done:
		default:
			return authResult{verdict: errStillAuthorizing}
		}

		if time.Since(a.at) < hookTime && !errors.Is(a.verdict, context.DeadlineExceeded) {
			delete(d.slow, id)
			// The variables that the hook has read may have changed since, so find asks again before an error counts.
			a.old = a.verdict != nil && len(a.reads) > 0
			return a.authResult
		}
	}

	a := &backgroundCheck{done: make(chan struct{}), authResult: authResult{verdict: errStillAuthorizing}}
	d.slow[id] = a

	go d.guarded(func() {
		defer close(a.done)
		a.authResult = d.ask(ctx, id, op)
		a.at = time.Now()
	})

	return authResult{verdict: errStillAuthorizing}
}

// mayChange says why a change of a variable is refused, or has to wait.
func (d *holder) mayChange(ctx context.Context, id wire.ID) error {
	config := &d.holds.config
	k := config.Kinds[id.Kind()].Variable()
	switch {
	case variables.CheckID(id) != nil:
		return variables.CheckID(id)
	case k == nil:
		return d.holds.unknownKind(id.Kind())
	}

	if err := config.MayHandIn(id.Kind()); err != nil {
		return err
	}
	if id.Kind() == record.Name || !k.Family && id.Key() != "" {
		return fmt.Errorf("no device writes %v: %w", id, wire.ErrDenied)
	}

	return d.guest.MayWrite(ctx, id)
}
