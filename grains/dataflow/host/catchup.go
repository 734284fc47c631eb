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

// A job (one key of a process) may have run on another silo before. This file makes the job continue where that silo left off, as
// far as variables are concerned (refresh.go does the same for views). Each read and write carries the job's grant (its slot and
// fencing token), so replicas reject the previous silo's writes that arrive after the job has moved. The job's first use of a
// variable also asks the replica to catch up with the other replicas. The job therefore reads at least what the previous silo has
// read, and its writes replace the writes of that silo. Package variable/host implements the replica's side.
//
// The replica that serves a job can change too. If the job has written the variable, the new replica catches up in the same way.
// Otherwise the job could miss its own write, and its next write would not replace the missed write.

const (
	// takeoverTime is how long after the move of a slot its jobs catch up with all live replicas. After that a majority suffices,
	// so that one broken connection does not stop a process. By then each replica with a lease knows the new fencing token, and
	// replication has delivered what the previous silo had read.
	takeoverTime = 30 * time.Second
	// takeoverLeases extends takeoverTime in a cluster with long leases.
	takeoverLeases = 4
	// rememberedRuns is the number of runs for which a job remembers that it has caught up with a variable that it has not used
	// since.
	rememberedRuns = 16
)

// takeovers tracks which slots have moved to this silo recently, by their fencing tokens. A token is the number of the membership
// version that moved the slot. The scheduler's lock guards it.
type takeovers struct {
	expiredUpTo uint64 // tokens up to and including this value are older than takeoverTime
	recent      []takeover
}

type takeover struct {
	token     uint64
	expiresAt time.Time
}

// add records that this silo has just learned of a membership version. leaseLeft is the remaining time of the silo's lease.
func (t *takeovers) add(version uint64, leaseLeft time.Duration) {
	t.expire()

	wait := max(takeoverTime, takeoverLeases*leaseLeft)
	t.recent = append(t.recent, takeover{version, time.Now().Add(wait)})
}

func (t *takeovers) expire() {
	for len(t.recent) > 0 && time.Now().After(t.recent[0].expiresAt) {
		t.expiredUpTo = t.recent[0].token
		t.recent = t.recent[1:]
	}
}

// level returns the consistency level at which a job with the given token catches up.
func (t *takeovers) level(token uint64) wire.Level {
	t.expire()

	if token > t.expiredUpTo {
		return wire.All
	}

	return wire.Majority
}

// catchUpSubject is the data that a job catches up with: a variable, or the list of a family's keys. Writes are tracked
// separately, because a write updates only the replica that serves it, and not this silo's copy.
type catchUpSubject struct {
	variable wire.ID
	family   string
	write    bool
}

// catchUpState holds the subjects with which a job has caught up on this silo. The scheduler's lock guards it.
type catchUpState struct {
	runs    int
	lastUse map[catchUpSubject]subjectUse
}

// subjectUse describes the last use of a subject.
type subjectUse struct {
	run int // the value of catchUpState.runs at that time

	// The following fields are set only for a write.
	replica string // a silo that has the write; empty if none is known
	at      time.Time
}

// otherReplicaLevel returns the consistency level at which any other replica must catch up before it serves the job.
func (u subjectUse) otherReplicaLevel() wire.Level {
	switch {
	case u.at.IsZero():
		return wire.One
	case time.Since(u.at) < takeoverTime:
		return wire.All
	}

	return wire.Majority
}

// has reports whether the job may use a subject without catching up. A read of a variable also suffices for later writes.
func (c *catchUpState) has(subject catchUpSubject) bool {
	_, used := c.lastUse[subject]

	subject.write = false
	_, read := c.lastUse[subject]

	return used || read
}

func (c *catchUpState) recordUse(subject catchUpSubject) { c.set(subject, subjectUse{}) }

func (c *catchUpState) set(subject catchUpSubject, u subjectUse) {
	if c.lastUse == nil {
		c.lastUse = map[catchUpSubject]subjectUse{}
	}

	u.run = c.runs
	c.lastUse[subject] = u
}

// recordWrite records the result of a write. After an unknown outcome, any replica may lack the last write that took effect.
func (c *catchUpState) recordWrite(subject catchUpSubject, replica string, err error) {
	switch {
	case err == nil:
		c.set(subject, subjectUse{replica: replica, at: time.Now()})
	case errors.Is(err, wire.ErrUnknown):
		c.set(subject, subjectUse{at: time.Now()})
	}
}

// recordRead records the replica that has served a read, and therefore has the job's last write. It does nothing if another write
// has finished since.
func (c *catchUpState) recordRead(variable wire.ID, write subjectUse) {
	subject := catchUpSubject{variable: variable, write: true}

	last, hasWritten := c.lastUse[subject]
	if hasWritten && last.at.Equal(write.at) {
		c.set(subject, write)
	}
}

// endRun forgets the subjects that the job has stopped using.
func (c *catchUpState) endRun() {
	c.runs++
	maps.DeleteFunc(c.lastUse, func(_ catchUpSubject, u subjectUse) bool { return c.runs-u.run > rememberedRuns })
}

// needsCatchUp reports whether a job must catch up with a subject individually before using it. The caller holds s.mu.
func (s *scheduler) needsCatchUp(j *job, subject catchUpSubject) bool {
	switch {
	case j.process.kind.Acts: // An action resumes from its own record, and may use any number of variables.
		return false
	case subject.write: // A record is read before it is written, and tolerates the previous silo's delayed writes (outputs.go).
		return subject.variable.Kind() != record.Name
	case subject.family != "" || j.caughtUp.has(subject):
		return true
	}

	return !s.copySuffices(j, subject.variable)
}

// access calls do with the context for one read or write of a subject.
func (t *runEngine) access(ctx context.Context, subject catchUpSubject, do func(context.Context) error) error {
	s := t.scheduler
	j := t.job
	process := &wire.ProcessAccess{Kind: j.grant.Kind, Slot: j.grant.Slot, Token: j.grant.Token}
	if s.host.hooks.unfenced.On() {
		process = &wire.ProcessAccess{}
	}

	s.mu.Lock()
	needsCatchUp := s.needsCatchUp(j, subject)
	if needsCatchUp && !j.caughtUp.has(subject) {
		process.CatchUp = s.takeovers.level(j.grant.Token)
	}
	last, hasWritten := j.caughtUp.lastUse[catchUpSubject{variable: subject.variable, write: true}]
	if hasWritten || needsCatchUp && subject.write {
		process.Replica = &last.replica
		process.CatchUpElsewhere = last.otherReplicaLevel()
	}
	s.mu.Unlock()

	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) {
		c.Process = process
		c.Followed = true // a read must include every change that this silo's watchers were notified of
	})

	var err error
	if process.CatchUp == wire.One || subject.write {
		err = do(ctx)
	} else {
		err = t.waitInterruptibly(func() error { return do(ctx) })
	}
	if !needsCatchUp && !hasWritten {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if subject.write {
		j.caughtUp.recordWrite(subject, last.replica, err)
		return err
	}
	if err != nil {
		return err
	}

	if needsCatchUp {
		j.caughtUp.recordUse(subject)
	}
	j.caughtUp.recordRead(subject.variable, last)

	return nil
}

// errMoved aborts a run that is about to wait for a catch-up although its job has moved.
var errMoved = errors.New("the process has moved to another silo")

// waitInterruptibly calls read, which may wait for other silos. If the slot is sealed (closed to new runs before a move) during
// that time, the run is cancelled immediately, because the slot's grains would otherwise have to wait for it too.
func (t *runEngine) waitInterruptibly(read func() error) error {
	s := t.scheduler
	j := t.job

	s.mu.Lock()
	removed := j.removed
	j.waitingReads++
	s.mu.Unlock()

	defer func() {
		s.mu.Lock()
		j.waitingReads--
		s.mu.Unlock()
	}()

	if removed {
		faults.Probe("processes/moved-before-catching-up")
		return errMoved
	}

	return read()
}

// read reads a variable of which this silo keeps an up-to-date copy. The result includes the change that triggered the run.
func (t *runEngine) read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	return t.access(ctx, catchUpSubject{variable: variable}, func(ctx context.Context) error { return t.engine.Read(ctx, variable, use) })
}

// write changes a variable under the job's grant.
func (t *runEngine) write(ctx context.Context, variable wire.ID, op []byte) error {
	return t.access(ctx, catchUpSubject{variable: variable, write: true}, func(ctx context.Context) error { return t.engine.Mutate(ctx, variable, op) })
}

// recordEngine is the engine through which a run accesses the record of its outputs. Reads through it do not become dependencies
// of the job.
type recordEngine struct {
	engine
	run *runEngine
}

func (t *runEngine) records() wire.Engine { return recordEngine{t.engine, t} }

// Read implements wire.Engine.
func (r recordEngine) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	return r.run.read(ctx, variable, use)
}

// Mutate implements wire.Engine.
func (r recordEngine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	return r.run.write(ctx, variable, op)
}

// MaxChange forwards to the wrapped engine, so that wire.MaxChangeOf finds its limit.
func (r recordEngine) MaxChange() int { return wire.MaxChangeOf(r.engine) }
