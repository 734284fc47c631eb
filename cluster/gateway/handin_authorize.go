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

const (
	// authorizeTime is for how long one hand-in begins calls of Authorize for further variables, and again for further changes
	// of them. The remaining changes have to wait.
	authorizeTime = time.Second
	// maxSlow is for how many variables of one device Authorize is asked beside its hand-ins.
	maxSlow = 64
)

var (
	errNotAsked = errors.New("the silo is still authorizing other changes of this device")
	errNoTime   = errors.New("the hand-in has had its time")
	errWaits    = errors.New("whether it is allowed depends on another change of this device, which waits")
)

// finding is what Authorize has said of one change. It holds for all changes of the variable, unless it is particular.
type finding struct {
	verdict    error
	op         []byte
	particular bool      // the hook has looked at op
	reads      []wire.ID // the variables that the hook has read
	old        bool      // these may have changed since
}

// judgement is the authorization of one hand-in. A hook sees only what is committed, because the ledger may yet refuse a change.
// So if the hook of a change reads what earlier ones change, these go to the ledger first, as an entry of their own.
type judgement struct {
	holder   *holder
	device   uint64            // that hands in
	verdicts map[wire.ID]error // of whole variables; nil if each change has its own
	found    map[wire.ID]finding
	until    time.Time

	begun   bool             // a change goes to the ledger
	changed map[wire.ID]bool // by those that have not gone yet
}

// authorize asks about the first change of each variable. It begins where the last hand-in ran out of time, so that a
// variable for which Authorize hangs does not keep the others waiting.
func (d *holder) authorize(ctx context.Context, from uint64, changes []commit.Change) *judgement {
	j := &judgement{holder: d, device: from, verdicts: map[wire.ID]error{}, found: map[wire.ID]finding{}, changed: map[wire.ID]bool{}}
	ops := map[wire.ID][]byte{}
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
		var f finding
		if _, slow := d.slow[id]; slow {
			f = d.askAside(ctx, id, ops[id])
		} else if time.Since(began) > authorizeTime {
			if f.verdict = errNotAsked; d.notAsked.IsZero() {
				d.notAsked = id
			}
		} else if f = d.ask(ctx, id, ops[id]); errors.Is(f.verdict, context.DeadlineExceeded) && len(d.slow) < maxSlow {
			if d.slow == nil {
				d.slow = map[wire.ID]*aside{}
			}
			d.slow[id] = nil
		}
		if j.found[id] = f; !refuses(f.verdict) || !f.particular && len(f.reads) == 0 {
			j.verdicts[id] = f.verdict
		}
	}
	j.until = time.Now().Add(authorizeTime)
	return j
}

// find returns what Authorize says of the next change, and asks it if that is not known.
func (j *judgement) find(ctx context.Context, c *commit.Change) finding {
	f := j.found[c.Variable]
	switch {
	case j.verdicts[c.Variable] == errNotAsked && j.begun: // later changes must not overtake it
		return finding{verdict: errNoTime}
	case j.verdicts[c.Variable] != nil:
		return finding{verdict: j.verdicts[c.Variable]}
	case f.particular && device.Void(c): // it has no effect
		return finding{}
	case !f.old && (!f.particular || bytes.Equal(f.op, c.Op)):
		return f
	case j.begun && time.Now().After(j.until):
		return finding{verdict: errNoTime}
	}
	f = j.holder.ask(ctx, c.Variable, c.Op)
	j.found[c.Variable] = f
	return f
}

func (j *judgement) outdates(f finding) bool {
	return slices.ContainsFunc(f.reads, func(id wire.ID) bool { return j.changed[id] })
}

// follows says whether the earlier changes have to be committed before the next is judged.
func (j *judgement) follows(ctx context.Context, c *commit.Change) bool {
	return j.outdates(j.find(ctx, c))
}

// entered notes that they are.
func (j *judgement) entered() {
	for id, f := range j.found {
		if j.outdates(f) {
			f.old = true
			j.found[id] = f
		}
	}
	clear(j.changed)
}

// of says why the next change is refused, or has to wait.
func (j *judgement) of(ctx context.Context, c *commit.Change) error {
	d, id, f := j.holder, c.Variable, j.find(ctx, c)
	carried := c.Opening.Device != j.device && !device.Void(c)
	switch {
	case f.verdict == nil && carried:
		d.postponed.carried = time.Now()
	case f.verdict != nil && d.postponed.holdsUp(id, f.reads), carried && refuses(f.verdict) && d.postponed.expects(id, f.reads):
		f.verdict = errWaits
	}
	waits := f.verdict != nil && !refuses(f.verdict)
	if d.postponed.note(id, waits); waits {
		if j.verdicts[id] = f.verdict; f.verdict == errWaits {
			d.postponed.follows(id)
		}
	} else {
		j.begun, j.changed[id] = true, j.changed[id] || f.verdict == nil
	}
	return f.verdict
}

// ask is mayChange within hookTime.
func (d *holder) ask(ctx context.Context, id wire.ID, op []byte) finding {
	return d.askAfter(ctx, id, op, nil)
}

// askAfter is ask for a change that follows others of its group.
func (d *holder) askAfter(ctx context.Context, id wire.ID, op []byte, earlier []commit.Change) finding {
	ctx, cancel := context.WithTimeout(ctx, hookTime)
	defer cancel()
	var mu sync.Mutex
	reads := map[wire.ID]bool{}
	a := &wire.Asked{Op: op, Reads: func(id wire.ID) {
		mu.Lock()
		defer mu.Unlock()
		reads[id] = true
	}}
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
		a.Names, a.Admits = nil, nil
	}
	weighing := &lazily{weigh: func() error { return d.weigh(id, op) }}
	if len(op) > lightBody {
		a.Weigh = weighing.result
	}
	f := finding{verdict: undecided(ctx, d.mayChange(wire.Asking(ctx, a), id)), op: op}
	if weighing.refused() != nil {
		f.verdict = wire.Denied(id, errWeighed)
	}
	mu.Lock()
	defer mu.Unlock()
	for id := range reads {
		f.reads = append(f.reads, id)
	}
	f.particular = a.Looked.Load()
	return f
}

// aside is a call of Authorize that no hand-in waits for. The other fields are set when done is closed.
type aside struct {
	done chan struct{}
	finding
	at time.Time
}

var errAside = fmt.Errorf("authorization has not decided in time: %w", context.DeadlineExceeded)

// askAside returns what Authorize has found since the last hand-in. Without that it sees to it that a call is under
// way. So a hook that keeps hanging for one variable delays the others only once.
func (d *holder) askAside(ctx context.Context, id wire.ID, op []byte) finding {
	if a := d.slow[id]; a != nil {
		select {
		case <-a.done:
		default:
			return finding{verdict: errAside}
		}
		if time.Since(a.at) < hookTime && !errors.Is(a.verdict, context.DeadlineExceeded) {
			delete(d.slow, id)
			a.old = a.verdict != nil && len(a.reads) > 0
			return a.finding
		}
	}
	a := &aside{done: make(chan struct{}), finding: finding{verdict: errAside}}
	d.slow[id] = a
	go d.guarded(func() {
		defer close(a.done)
		a.finding = d.ask(ctx, id, op)
		a.at = time.Now()
	})
	return finding{verdict: errAside}
}

// mayChange says why a change of a variable is refused, or has to wait.
func (d *holder) mayChange(ctx context.Context, id wire.ID) error {
	config := &d.holds.config
	k := config.Kinds[id.Kind()].Variable()
	switch {
	case variables.CheckID(id) != nil:
		return variables.CheckID(id)
	case k == nil:
		return d.holds.lacking(id.Kind())
	}
	if err := config.MayHandIn(id.Kind()); err != nil {
		return err
	}
	if id.Kind() == record.Name || !k.Family && id.Key() != "" {
		return fmt.Errorf("no device writes %v: %w", id, wire.ErrDenied)
	}
	return d.guest.MayWrite(ctx, id)
}
