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
// Clear, after the checks in saves.go. A save is a compare-and-swap on the stored version. If a save fails with an unknown
// outcome, the field's version is in doubt, and the next save loads the version first. If the provider reports a newer
// fencing token or another version, the activation ends.
//
// A wire.Saved is one field. Version returns the stored version that it knows, and Is sets that after a save. Lost puts the
// version in doubt, and Doubt says so until the next Load or Is. A journal has several records: Continued.Next names the
// next one to load, and a Rebuilt field computes its first record, the snapshot, anew from the others.

// durableStates loads and saves the durable state of grains (grains.State and journals) through Config.States. Each
// save names the version that it replaces, and the fencing token of the activation. So the provider refuses an
// activation that was replaced.
type durableStates struct {
	config    *Config
	rewritten rewritten
	snapshots sync.Map // a *wire.Failing for each kind whose journals have failed to save a snapshot
}

// stateOwner is the activation whose state is loaded or saved.
type stateOwner interface {
	id() wire.ID
	owner() states.Owner
	mayContinue(ctx context.Context) error
	afterWait(ctx context.Context, err error) error
	// drop ends the activation if the provider knows a newer one. DeactivateFor ends it if the stored value has changed.
	drop(why error)
	DeactivateFor(why wire.DeactivationReason)
}

func fieldOf(s wire.Saved) states.Field { return states.Field{Number: s.Number(), Name: s.Name()} }

// load loads fields of durable state.
func (d *durableStates) load(ctx context.Context, a stateOwner, all []wire.Saved) error {
	if len(all) == 0 {
		return nil
	}
	if d.config.States == nil {
		return fmt.Errorf("%s has durable state, and this silo has no provider for it", a.id())
	}

	fields := make([]states.Field, len(all))
	for i, s := range all {
		fields[i] = fieldOf(s)
	}

	records, err := d.config.States.Load(ctx, a.owner(), fields)
	if err == nil && len(records) != len(all) {
		err = fmt.Errorf("the provider returned %d records of %d fields", len(records), len(all))
	}

	if err != nil {
		return fmt.Errorf("loading the durable state of %s: %w", a.id(), wire.MarkEnded(ctx, err))
	}

	for i, s := range all {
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

// loadRest loads the further records of a field that has several, as a journal does. If the field has rebuilt its snapshot
// meanwhile, loadRest saves that.
func (d *durableStates) loadRest(ctx context.Context, a stateOwner, c wire.Continued) error {
	for {
		next := c.Next()
		if r, ok := c.(wire.Rebuilt); ok && r.Unsaved(next == nil) && a.mayContinue(ctx) == nil {
			_ = d.store(ctx, a, r, false) // without it the next activation has more to load, which store reports
		}

		if next == nil {
			return nil
		}
		if err := d.load(ctx, a, []wire.Saved{next}); err != nil {
			return err
		}
	}
}

// store saves a field, or removes it if clear is set. It ends the activation if the provider shows that it is out of date.
func (d *durableStates) store(ctx context.Context, a stateOwner, s wire.Saved, clear bool) (err error) {
	if _, isSnapshot := s.(wire.Rebuilt); isSnapshot {
		defer func() {
			if errors.Is(err, wire.ErrTooLarge) {
				failing, _ := d.snapshots.LoadOrStore(a.id().Kind(), new(wire.Failing))
				failing.(*wire.Failing).NoteLasting(err, showOversize)
			}
		}()
	}

	var value []byte
	if !clear {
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
		why := fmt.Errorf("%s: %w: %w", a.id(), err, wire.ErrFenced)
		a.drop(why)
		return why
	case errors.Is(err, states.ErrChanged): // what is in memory is old: the next call begins with what is stored
		a.DeactivateFor(wire.DeactivatedStateChanged)
	default:
		s.Lost()
	}

	return a.afterWait(ctx, fmt.Errorf("saving state %s of %s: %w", s.Name(), a.id(), wire.MarkEnded(ctx, err)))
}

// saveTries bounds the tries of a save whose version is in doubt. The earlier save may still arrive between the load and the
// try.
const saveTries = 3

// save writes a value. If the field's version is in doubt, it loads that first.
func (d *durableStates) save(ctx context.Context, a stateOwner, s wire.Saved, value []byte) (version string, err error) {
	// The record may have been written past this activation (rewrite.go). If it was replaced, the value in memory must not
	// be saved. If it was only rewritten, the value in memory is still right, but its version is old.
	if was, replaced := d.rewritten.take(a, s.Number()); replaced {
		return "", states.ErrChanged
	} else if was {
		s.Lost()
	}

	version = s.Version()
	for tries := 1; ; tries++ {
		if s.Doubt() {
			records, err := d.config.States.Load(ctx, a.owner(), []states.Field{fieldOf(s)})
			if err != nil {
				return "", err
			}
			version = records[0].Version
		}

		saved, err := d.config.States.Save(ctx, a.owner(), fieldOf(s), states.Record{Version: version, Value: value})
		if !s.Doubt() || tries == saveTries || !errors.Is(err, states.ErrChanged) {
			return saved, err
		}
	}
}

// showOversize is for how long a snapshot that is too large is reported as a trouble.
const showOversize = time.Hour

// examine reports the kinds whose journals fit no snapshot.
func (d *durableStates) examine(f *wire.Findings) {
	for kind, failing := range d.snapshots.Range {
		failing.(*wire.Failing).Report(f, wire.Trouble{
			Area: wire.AreaProvider, Name: kind.(string), What: "the state of a journal fits no snapshot, so each activation folds all events since the last",
			Next: "Keep less in the state, or raise Config.MaxMessage and the limit of the provider",
		})
	}
}
