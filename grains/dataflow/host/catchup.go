package host

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A job may have run on another silo before. This file makes it continue from there, as far as variables are concerned
// (refresh.go does that for views). Each read and write carries the job's grant, so replicas refuse the late writes of its former
// silo. The job's first use of a variable also asks the replica to catch up with the others. So it reads at least what the former
// silo has read, and its writes replace those of that silo. Package variable/host has the other end.
//
// The replica that serves a job can change too. If the job has written the variable, the new one catches up in the same way.
// Otherwise the job could miss its own write, and its next write would not replace that one.

const (
	// takeoverTime is for how long after a slot has moved its jobs catch up with all replicas that are up. After that a majority
	// suffices, so that one broken link does not stop a process. By then each replica with a lease knows the new token, and
	// replication has spread what the former silo had read.
	takeoverTime = 30 * time.Second
	// takeoverLeases extends takeoverTime in a cluster with long leases.
	takeoverLeases = 4
	// rememberedRuns is for how many runs a job remembers that it has caught up with a variable which it has not used since.
	rememberedRuns = 16
)

// takeovers knows which fencing tokens are recent. A token is the number of the membership version that has moved the slot. The
// scheduler's lock guards it.
type takeovers struct {
	settled uint64 // the tokens up to this one are older than takeoverTime
	recent  []takeover
}

type takeover struct {
	token     uint64
	settledAt time.Time
}

// add notes that this silo has just learned of a membership version. leaseLeft is what remains of its lease.
func (t *takeovers) add(version uint64, leaseLeft time.Duration) {
	t.expire()

	wait := max(takeoverTime, takeoverLeases*leaseLeft)
	t.recent = append(t.recent, takeover{version, time.Now().Add(wait)})
}

func (t *takeovers) expire() {
	for len(t.recent) > 0 && time.Now().After(t.recent[0].settledAt) {
		t.settled = t.recent[0].token
		t.recent = t.recent[1:]
	}
}

// level returns with how many replicas a job catches up under a token.
func (t *takeovers) level(token uint64) wire.Level {
	t.expire()

	if token > t.settled {
		return wire.All
	}

	return wire.Majority
}

// subject is what a job catches up with: a variable, or the list of a family's keys. A write counts separately, because it brings
// only the replica that serves it up to date, and not this silo's copy.
type subject struct {
	variable wire.ID
	family   string
	write    bool
}

// caughtUp has the subjects with which a job has caught up on this silo. The scheduler's lock guards it.
type caughtUp struct {
	runs    int
	lastUse map[subject]use
}

// use is the last use of a subject.
type use struct {
	run int // the value of caughtUp.runs

	// These are set for a write.
	replica string // a silo that has it; empty if none is known
	at      time.Time
}

// catchUpElsewhere returns with how many replicas another replica catches up before it serves the job.
func (u use) catchUpElsewhere() wire.Level {
	switch {
	case u.at.IsZero():
		return wire.One
	case time.Since(u.at) < takeoverTime:
		return wire.All
	}

	return wire.Majority
}

// has reports whether the job need not catch up before it uses a subject. A read of a variable suffices for later writes.
func (c *caughtUp) has(what subject) bool {
	_, used := c.lastUse[what]

	what.write = false
	_, read := c.lastUse[what]

	return used || read
}

func (c *caughtUp) use(what subject) { c.note(what, use{}) }

func (c *caughtUp) note(what subject, u use) {
	if c.lastUse == nil {
		c.lastUse = map[subject]use{}
	}

	u.run = c.runs
	c.lastUse[what] = u
}

// wrote notes the end of a write. After an unknown outcome, any replica may lack the last write that has taken effect.
func (c *caughtUp) wrote(what subject, replica string, err error) {
	switch {
	case err == nil:
		c.note(what, use{replica: replica, at: time.Now()})
	case errors.Is(err, wire.ErrUnknown):
		c.note(what, use{at: time.Now()})
	}
}

// readAt notes the replica that has served a read, and so has the job's last write, unless another write has ended since.
func (c *caughtUp) readAt(variable wire.ID, write use) {
	what := subject{variable: variable, write: true}

	last, hasWritten := c.lastUse[what]
	if hasWritten && last.at.Equal(write.at) {
		c.note(what, write)
	}
}

// endRun forgets what the job has stopped using.
func (c *caughtUp) endRun() {
	c.runs++
	maps.DeleteFunc(c.lastUse, func(_ subject, u use) bool { return c.runs-u.run > rememberedRuns })
}

// catchesUp reports whether a job must have caught up with a subject by itself to use it. s.mu is held.
func (s *scheduler) catchesUp(j *job, what subject) bool {
	switch {
	case j.p.kind.Acts: // It continues from its own record, and an action may use any number of variables.
		return false
	case what.write: // A record is read before it is written, and tolerates late writes (outputs.go).
		return what.variable.Kind() != record.Name
	case what.family != "" || j.caughtUp.has(what):
		return true
	}

	return !s.copySuffices(j, what.variable)
}

// access calls do with the context for one read or write of a subject.
func (t *turn) access(ctx context.Context, what subject, do func(context.Context) error) error {
	s := t.s
	j := t.job
	process := &wire.ProcessAccess{Kind: j.grant.Kind, Slot: j.grant.Slot, Token: j.grant.Token}
	if s.host.hooks.unfenced.On() {
		process = &wire.ProcessAccess{}
	}

	s.mu.Lock()
	catchesUp := s.catchesUp(j, what)
	if catchesUp && !j.caughtUp.has(what) {
		process.CatchUp = s.takeovers.level(j.grant.Token)
	}
	last, hasWritten := j.caughtUp.lastUse[subject{variable: what.variable, write: true}]
	if hasWritten || catchesUp && what.write {
		process.Replica = &last.replica
		process.CatchUpElsewhere = last.catchUpElsewhere()
	}
	s.mu.Unlock()

	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) {
		c.Process = process
		c.Followed = true
	})

	var err error
	if process.CatchUp == wire.One || what.write {
		err = do(ctx)
	} else {
		err = t.waiting(func() error { return do(ctx) })
	}
	if !catchesUp && !hasWritten {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if what.write {
		j.caughtUp.wrote(what, last.replica, err)
		return err
	}
	if err != nil {
		return err
	}

	if catchesUp {
		j.caughtUp.use(what)
	}
	j.caughtUp.readAt(what.variable, last)

	return nil
}

// errMoved ends a run that would wait to catch up although its job has moved.
var errMoved = errors.New("the process has moved to another silo")

// waiting calls a read that may wait for other silos. A seal cancels the run at once during that time, because the grains of the
// slot would otherwise wait for it too.
func (t *turn) waiting(read func() error) error {
	s := t.s
	j := t.job

	s.mu.Lock()
	gone := j.gone
	j.waits++
	s.mu.Unlock()

	defer func() {
		s.mu.Lock()
		j.waits--
		s.mu.Unlock()
	}()

	if gone {
		faults.Probe("processes/moved-before-catching-up")
		return errMoved
	}

	return read()
}

// read reads a variable that this silo follows. The result includes the change because of which the job runs.
func (t *turn) read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	return t.access(ctx, subject{variable: variable}, func(ctx context.Context) error { return t.engine.Read(ctx, variable, use) })
}

// write changes a variable under the job's grant.
func (t *turn) write(ctx context.Context, variable wire.ID, op []byte) error {
	return t.access(ctx, subject{variable: variable, write: true}, func(ctx context.Context) error { return t.engine.Mutate(ctx, variable, op) })
}

// recordEngine is the engine through which a run uses the record of its outputs. A read there does not make the job run again.
type recordEngine struct {
	engine
	turn *turn
}

func (t *turn) records() wire.Engine { return recordEngine{t.engine, t} }

// Read implements wire.Engine.
func (r recordEngine) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	return r.turn.read(ctx, variable, use)
}

// Mutate implements wire.Engine.
func (r recordEngine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	return r.turn.write(ctx, variable, op)
}

// MaxChange is for wire.MaxChangeOf.
func (r recordEngine) MaxChange() int { return wire.MaxChangeOf(r.engine) }
