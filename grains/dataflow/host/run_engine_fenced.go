package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements wire.Fenced on a runEngine, for the processes that do more than derive variables: those that Invariant,
// Trigger, Bind and Move of package dataflow declare. It gives a run a durable record for its key, and an engine that can call
// grains and begin transactions. The record is saved like the state of a grain, under the fencing token of the key's slot. The
// engine calls runEngine.checkGrant, so that a silo that has lost the key causes no more side effects.
//
// A run calls Load first, because each Save is a compare-and-swap on the version in runEngine.recordVersion. An invariant calls
// Save before its action. Finish is called after an action has succeeded. If Finish fails, the job (the process's key) keeps the
// record in job.unsavedRecord, and the next Load saves and returns it, so that this silo does not repeat the action.

// recordField is the state field that stores the record of a process's key, as if the key were a grain.
var recordField = state.Field{Number: 1, Name: "record"}

// stateOwner describes the job to the provider of its record, as if it were a grain.
func (t *runEngine) stateOwner() state.Owner {
	j := t.job
	return state.Owner{Grain: wire.NewID(j.process.name, j.key), Slot: j.grant.Slot, Token: j.grant.Token}
}

// Load implements wire.Fenced.
func (t *runEngine) Load(ctx context.Context) ([]byte, error) {
	if err := t.checkGrant(); err != nil {
		return nil, err
	}

	records, err := t.scheduler.host.config.Records.Load(ctx, t.stateOwner(), []state.Field{recordField})
	if err != nil {
		return nil, fmt.Errorf("loading its record: %w", err)
	}

	t.recordVersion = records[0].Version
	if record := t.job.unsavedRecord; record != nil {
		return record, t.Finish(ctx, record)
	}

	return records[0].Value, nil
}

// Save implements wire.Fenced.
func (t *runEngine) Save(ctx context.Context, record []byte) (err error) {
	t.recordVersion, err = t.scheduler.host.config.Records.Save(ctx, t.stateOwner(), recordField, state.Record{Version: t.recordVersion, Value: record})
	if err != nil {
		return fmt.Errorf("saving its record: %w", err)
	}
	return t.checkGrant() // the silo may have been paused in the meantime
}

// Finish implements wire.Fenced.
func (t *runEngine) Finish(_ context.Context, record []byte) error {
	faults.Pause("processes/action-succeeded") // the simulator may delay the goroutine here

	ctx, cancel := context.WithTimeout(t.scheduler.host.lifetime, runGracePeriod) // the save must also succeed if the key is about to move
	defer cancel()
	t.job.unsavedRecord = record
	err := t.Save(ctx, record)
	if err == nil {
		t.job.unsavedRecord = nil
	}
	return err
}

// CrossingSuffix returns the suffix for the ID of a threshold crossing that an invariant records now.
func (t *runEngine) CrossingSuffix() string {
	if suffix := t.scheduler.host.config.CrossingSuffix; suffix != nil {
		return suffix()
	}
	return ""
}

// Align calls [Variables.Align], for triggers. While a replica is down, the job runs again whenever the membership changes.
func (t *runEngine) Align(ctx context.Context, variable wire.ID) (hash, absent uint64, err error) {
	t.job.replicaMayBeDown.Store(true) // set before the call, so that a membership change during the call is not missed
	hash, absent, err = t.scheduler.host.variables.Align(ctx, variable)
	t.job.replicaMayBeDown.Store(absent != 0)
	return hash, absent, err
}

// Caller implements wire.Fenced.
func (t *runEngine) Caller() wire.Engine {
	if t.job.process.kind.Acts { // an action may wait for a long time, so the scheduler starts another worker goroutine
		t.scheduler.replaceWorker(t.job)
	}
	return fencedEngine{t.engine, t}
}

// fencedEngine wraps the silo's engine. Its calls, writes and transactions fail once the silo has lost the run's key or its lease.
//
// Embedding hides the optional methods of that engine, which other packages find by type assertion. Each of them is therefore
// forwarded here or in deletion.go. TestEachCallerWithEachCapability in integration/suites/filestorage lists them.
type fencedEngine struct {
	engine
	run *runEngine
}

// Call implements wire.Engine.
func (f fencedEngine) Call(ctx context.Context, grain wire.ID, c wire.Invocation) error {
	if err := f.run.checkGrant(); err != nil {
		return fmt.Errorf("process %s calls grain %s: %w", f.run.job.process.name, grain, err)
	}
	return f.engine.Call(ctx, grain, c)
}

// Mutate implements wire.Engine.
func (f fencedEngine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	return f.run.Mutate(ctx, variable, op)
}

// Follow implements wire.Engine. A long-running process, such as a Bind, waits for a refresh of the copy (refresh.go), as other
// processes do. An action does not wait: it reads views as a grain does.
func (f fencedEngine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if job := f.run.job; job.process.kind.Stays {
		return f.run.scheduler.host.followFresh(ctx, node, job.grant.Token)
	}

	return f.engine.Follow(ctx, node)
}

// Atomic implements wire.Engine.
func (f fencedEngine) Atomic(ctx context.Context, b wire.Closure) error {
	run := b.Run
	b.Run = func(ctx context.Context) error { return cmp.Or(run(ctx), f.run.checkGrant()) }
	return f.engine.Atomic(ctx, b)
}

// Revoke implements wire.Revoker.
func (f fencedEngine) Revoke(ctx context.Context, principal string) error {
	if err := f.run.checkGrant(); err != nil {
		return err
	}
	return wire.Revoke(ctx, f.engine, principal)
}

// DeleteAccount implements wire.AccountDeleter.
func (f fencedEngine) DeleteAccount(ctx context.Context, principal string) error {
	if err := f.run.checkGrant(); err != nil {
		return err
	}
	return wire.DeleteAccount(ctx, f.engine, principal)
}

// MaxChange forwards to the wrapped engine, so that wire.MaxChangeOf finds its limit.
func (f fencedEngine) MaxChange() int { return wire.MaxChangeOf(f.engine) }

// Events returns the event log, for wire.EventsOf. It returns nil once the key is lost. A stream is then used through Call, which
// reports the error.
func (f fencedEngine) Events() wire.EventLog {
	if f.run.checkGrant() != nil {
		return nil
	}
	return wire.EventsOf(f.engine)
}

// Observe implements wire.ObserverHost.
func (f fencedEngine) Observe(handler wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	host, ok := f.engine.(wire.ObserverHost)
	if !ok {
		return ref, nil, fmt.Errorf("observing: %w", wire.ErrUnsupported)
	}
	return host.Observe(handler)
}

// Tell implements wire.ObserverHost. Only grains and services call observers.
func (fencedEngine) Tell(context.Context, wire.ObserverRef, wire.Told) error {
	return wire.ErrUnsupported
}

// FileHost implements seam.Hosting.
func (f fencedEngine) FileHost() (seam.Host, error) {
	host, err := seam.HostOf(f.engine)
	if err != nil {
		return nil, err
	}
	return fencedFiles{host, f.run.job.process.name, f.run.checkGrant}, nil
}

// fencedFiles wraps a seam.Host, and refuses to change files once the silo has lost the run's key or its lease.
type fencedFiles struct {
	seam.Host
	process    string
	checkGrant func() error
}

// Put implements seam.Host.
func (f fencedFiles) Put(ctx context.Context, id wire.ID, content io.Reader, u seam.Upload) (info seam.Info, err error) {
	err = f.change(id, u.Allows, func(allows seam.Condition) (err error) {
		u.Allows = allows
		info, err = f.Host.Put(ctx, id, content, u)
		return err
	})

	return info, err
}

// Delete implements seam.Host.
func (f fencedFiles) Delete(ctx context.Context, id wire.ID, allows seam.Condition) error {
	return f.change(id, allows, func(allows seam.Condition) error { return f.Host.Delete(ctx, id, allows) })
}

// change adds the fencing check to the condition of a change. The condition is evaluated in the transaction, and therefore also
// at the end of a long upload.
func (f fencedFiles) change(id wire.ID, allows seam.Condition, do func(seam.Condition) error) error {
	err := do(func(tag string) bool { return f.checkGrant() == nil && (allows == nil || allows(tag)) })
	if grantErr := f.checkGrant(); grantErr != nil && errors.Is(err, seam.ErrChanged) {
		return fmt.Errorf("process %s changes file %s: %w", f.process, id, grantErr)
	}
	return err
}
