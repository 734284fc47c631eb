package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file talks to the provider of durable state. An activation calls load in its first turn, and store for each Save or
// Clear, after the checks in durable_fields.go. A save is a compare-and-swap on the stored version. If a save fails with an unknown
// outcome, the field's version is in doubt, and the next save loads the version first. If the provider reports a newer
// fencing token or another version, the activation ends.
//
// A wire.Saved is one field. Its method Version returns the stored version that the field knows, and Is sets that version after a
// save. Lost marks the version as in doubt, and Doubt reports true until the next Load or Is. A journal has several records:
// Continued.Next returns the next record to load, and a Rebuilt field recomputes its first record, the snapshot, from the other
// records. Its method Unsaved reports whether that snapshot is worth saving now.

// durableStates loads and saves the durable state of grains (grains.State and journals) through Config.States. Each
// save names the version that it replaces, and the fencing token of the activation. So the provider refuses an
// activation that was replaced.
type durableStates struct {
	config    *Config
	rewritten rewrittenRecords
	snapshots sync.Map // a *wire.Failing for each kind whose journals have failed to save a snapshot
}

// stateOwner is the activation whose state is loaded or saved.
type stateOwner interface {
	id() wire.ID
	owner() states.Owner
	mayContinue(ctx context.Context) error
	afterWait(ctx context.Context, err error) error
	// kill ends the activation if the provider knows a newer one. DeactivateFor ends it if the stored value has changed.
	kill(reason error)
	DeactivateFor(reason wire.DeactivationReason)
}

func fieldOf(s wire.Saved) states.Field { return states.Field{Number: s.Number(), Name: s.Name()} }

// load loads fields of durable state.
func (d *durableStates) load(ctx context.Context, a stateOwner, saved []wire.Saved) error {
	if len(saved) == 0 {
		return nil
	}
	if d.config.States == nil {
		return fmt.Errorf("%s has durable state, and this silo has no provider for it", a.id())
	}

	fields := make([]states.Field, len(saved))
	for i, s := range saved {
		fields[i] = fieldOf(s)
	}

	records, err := d.config.States.Load(ctx, a.owner(), fields)
	if err == nil && len(records) != len(saved) {
		err = fmt.Errorf("the provider returned %d records of %d fields", len(records), len(saved))
	}

	if err != nil {
		return fmt.Errorf("loading the durable state of %s: %w", a.id(), wire.MarkEnded(ctx, err))
	}

	for i, s := range saved {
		if err := s.Load(records[i].Version, records[i].Value); err != nil {
			return fmt.Errorf("the stored state of %s is not what this silo's version of the type can decode: %w", a.id(), &wire.DecodeFailure{Err: err})
		}

		if c, ok := s.(wire.Continued); ok {
			if err := d.loadRest(ctx, a, c); err != nil {
				return err
			}
		}
	}

	return nil
}

// loadRest loads the remaining records of a field that has several, such as a journal. If the field has rebuilt its snapshot
// meanwhile, loadRest saves the snapshot.
func (d *durableStates) loadRest(ctx context.Context, a stateOwner, c wire.Continued) error {
	for {
		next := c.Next()
		if r, ok := c.(wire.Rebuilt); ok && r.Unsaved(next == nil) && a.mayContinue(ctx) == nil {
			_ = d.store(ctx, a, r, false) // after a failure, which store reports, the next activation only has more to load
		}

		if next == nil {
			return nil
		}
		if err := d.load(ctx, a, []wire.Saved{next}); err != nil {
			return err
		}
	}
}

// store saves a field, or deletes it if remove is set. It ends the activation if the provider shows that the activation is out of
// date.
func (d *durableStates) store(ctx context.Context, a stateOwner, s wire.Saved, remove bool) (err error) {
	if _, isSnapshot := s.(wire.Rebuilt); isSnapshot {
		defer func() {
			if errors.Is(err, wire.ErrTooLarge) {
				failing, _ := d.snapshots.LoadOrStore(a.id().Kind(), new(wire.Failing))
				// NoteLasting raises a health warning after a single failure, because a retry would fail too.
				failing.(*wire.Failing).NoteLasting(err, oversizeWarningTime)
			}
		}()
	}

	var value []byte
	if !remove {
		value = s.Append([]byte{})
		if limit := d.config.Limit; limit > 0 && len(value) > limit {
			return fmt.Errorf("saving state %s of %s: it has %d bytes, the limit is %d: %w", s.Name(), a.id(), len(value), limit, wire.ErrTooLarge)
		}
	}

	version, err := d.save(ctx, a, s, value)
	switch {
	case err == nil:
		s.Is(version)
		return a.afterWait(ctx, nil)
	case errors.Is(err, states.ErrFenced):
		reason := fmt.Errorf("%s: %w: %w", a.id(), err, wire.ErrFenced)
		a.kill(reason)
		return reason
	case errors.Is(err, states.ErrChanged): // the value in memory is out of date, so the next call starts from the stored value
		a.DeactivateFor(wire.DeactivatedStateChanged)
	default:
		s.Lost()
	}

	return a.afterWait(ctx, fmt.Errorf("saving state %s of %s: %w", s.Name(), a.id(), wire.MarkEnded(ctx, err)))
}

// maxSaveAttempts limits the attempts of a save whose version is in doubt. The earlier save may still arrive between the load of
// the version and the next attempt.
const maxSaveAttempts = 3

// save writes a value. If the field's version is in doubt, it loads the version first.
func (d *durableStates) save(ctx context.Context, a stateOwner, s wire.Saved, value []byte) (version string, err error) {
	// The record may have been written without going through this activation (durable_rewrite.go). If it was replaced, the value in
	// memory must not be saved. If it was only rewritten, the value in memory is still correct, but its version is out of date.
	if wasRewritten, replaced := d.rewritten.take(a, s.Number()); replaced {
		return "", states.ErrChanged
	} else if wasRewritten {
		s.Lost()
	}

	version = s.Version()
	for attempts := 1; ; attempts++ {
		if s.Doubt() {
			records, err := d.config.States.Load(ctx, a.owner(), []states.Field{fieldOf(s)})
			if err != nil {
				return "", err
			}
			version = records[0].Version
		}

		saved, err := d.config.States.Save(ctx, a.owner(), fieldOf(s), states.Record{Version: version, Value: value})
		if !s.Doubt() || attempts == maxSaveAttempts || !errors.Is(err, states.ErrChanged) {
			return saved, err
		}
	}
}

// oversizeWarningTime is how long a snapshot that is too large is reported as a health warning.
const oversizeWarningTime = time.Hour

// examine reports the kinds whose journal snapshots are too large to save.
func (d *durableStates) examine(f *wire.Findings) {
	for kind, failing := range d.snapshots.Range {
		failing.(*wire.Failing).Report(f, wire.Trouble{
			Area: wire.AreaProvider, Name: kind.(string), What: "a journal's state is too large for a snapshot, so each activation replays all later events",
			Next: "Keep less in the state, or raise Config.MaxMessage and the limit of the provider",
		})
	}
}
