package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// owner is who the activation is for the provider of durable state.
func (a *activation) owner() states.Owner {
	silos := 0
	members := a.host.Standing().Table().Members
	for i := range members {
		if members[i].State != view.Dead {
			silos++
		}
	}
	return states.Owner{Grain: a.id(), Slot: int(a.slot), Token: a.token, Silos: silos}
}

func fieldOf(s wire.Saved) states.Field { return states.Field{Number: s.Number(), Name: s.Name()} }

// loadSaved loads the fields of durable state, before the grain's first turn.
func (a *activation) loadSaved(ctx context.Context, all []wire.Saved) error {
	if len(all) == 0 {
		return nil
	}
	if a.host.States == nil {
		return fmt.Errorf("%s has durable state, and this silo has no provider for it", a.id())
	}
	fields := make([]states.Field, len(all))
	for i, s := range all {
		fields[i] = fieldOf(s)
	}
	records, err := a.host.States.Load(ctx, a.owner(), fields)
	if err == nil && len(records) != len(all) {
		err = fmt.Errorf("the provider returned %d records of %d fields", len(records), len(all))
	}
	if err != nil {
		return fmt.Errorf("loading the durable state of %s: %w", a.id(), err)
	}
	for i, s := range all {
		if err := s.Load(records[i].Version, records[i].Value); err != nil {
			return fmt.Errorf("the stored state of %s is not what this silo's version of the type can decode: %w", a.id(), &wire.DecodeFailure{Err: err})
		}
		if c, ok := s.(wire.Continued); ok {
			if err := a.loadRest(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// loadRest loads the records of a field that follow its first.
func (a *activation) loadRest(ctx context.Context, c wire.Continued) error {
	for {
		next := c.Next()
		if r, ok := c.(wire.Rebuilt); ok && r.Unsaved(next == nil) && a.mayContinue(ctx) == nil {
			_ = a.store(ctx, r, false) // without it the next activation has more to load, which store reports
		}
		if next == nil {
			return nil
		}
		if err := a.loadSaved(ctx, []wire.Saved{next}); err != nil {
			return err
		}
	}
}

// Look implements wire.Activation.
func (a *activation) Look(ctx context.Context, s wire.Saved) error {
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	return a.afterWait(ctx, a.loadSaved(ctx, []wire.Saved{s}))
}

// Restore implements wire.Activation.
func (a *activation) Restore(ctx context.Context, s wire.Saved) error {
	if err := a.maySave(ctx, s); err != nil {
		return err
	}
	return a.afterWait(ctx, a.loadSaved(ctx, []wire.Saved{s}))
}

// maySave says why ctx's turn must not change a field of durable state.
func (a *activation) maySave(ctx context.Context, s wire.Saved) error {
	t := turnOf(ctx)
	var err error
	switch own := t != nil && t.activation == a; {
	case own && t.traits&readOnly != 0:
		err = wire.ErrReadOnly
	case wire.BlockOf(ctx) != nil, own && t.opened.Load() != nil:
		err = wire.ErrSaveInBlock
	default:
		return a.mayContinue(ctx)
	}
	return fmt.Errorf("state %s of %s: %w", s.Name(), a.id(), err)
}

// saves is how often a save is tried whose predecessor was in doubt: that one may arrive meanwhile.
const saveTries = 3

// Save implements wire.Activation.
func (a *activation) Save(ctx context.Context, s wire.Saved, clear bool) error {
	if err := a.maySave(ctx, s); err != nil {
		return err
	}
	return a.store(ctx, s, clear)
}

// SaveLimit implements wire.SaveLimiter.
func (a *activation) SaveLimit() int { return a.host.Limit }

// showOversize is for how long snapshots that are too large are a trouble.
const showOversize = time.Hour

// examineSnapshots tells of the journals that activations have to fold.
func (h *Host) examineSnapshots(f *wire.Findings) {
	for kind, failing := range h.snapshots.Range {
		failing.(*wire.Failing).Report(f, wire.Trouble{
			Area: wire.AreaProvider, Name: kind.(string), What: "the state of a journal fits no snapshot, so each activation folds all events since the last",
			Next: "Keep less in the state, or raise Config.MaxMessage and the limit of the provider",
		})
	}
}

func (a *activation) store(ctx context.Context, s wire.Saved, clear bool) (err error) {
	if _, isSnapshot := s.(wire.Rebuilt); isSnapshot {
		defer func() {
			if errors.Is(err, wire.ErrTooLarge) {
				failing, _ := a.host.snapshots.LoadOrStore(a.id().Kind(), new(wire.Failing))
				failing.(*wire.Failing).NoteFor(err, showOversize)
			}
		}()
	}
	var value []byte
	if !clear {
		value = s.Append([]byte{})
		if limit := a.host.Limit; limit > 0 && len(value) > limit {
			return fmt.Errorf("saving state %s of %s: it has %d bytes, the limit is %d: %w", s.Name(), a.id(), len(value), limit, wire.ErrTooLarge)
		}
	}
	version, err := a.save(ctx, s, value)
	switch {
	case err == nil:
		s.Is(version)
		return a.afterWait(ctx, nil)
	case errors.Is(err, states.ErrFenced):
		why := fmt.Errorf("%s: %w: %w", a.id(), err, wire.ErrFenced)
		a.drop(why)
		return why
	case errors.Is(err, states.ErrChanged): // what is in memory is old: the next call begins with what is stored
		a.Deactivate()
	default:
		s.Lost()
	}
	return a.afterWait(ctx, fmt.Errorf("saving state %s of %s: %w", s.Name(), a.id(), err))
}

func (a *activation) save(ctx context.Context, s wire.Saved, value []byte) (version string, err error) {
	if was, replaced := a.host.rewritten.take(a, s.Number()); replaced {
		return "", states.ErrChanged
	} else if was {
		s.Lost()
	}
	version = s.Version()
	for tries := 1; ; tries++ {
		if s.Doubt() {
			records, err := a.host.States.Load(ctx, a.owner(), []states.Field{fieldOf(s)})
			if err != nil {
				return "", err
			}
			version = records[0].Version
		}
		saved, err := a.host.States.Save(ctx, a.owner(), fieldOf(s), states.Record{Version: version, Value: value})
		if !s.Doubt() || tries == saveTries || !errors.Is(err, states.ErrChanged) {
			return saved, err
		}
	}
}

// Field implements wire.Activation.
func (a *activation) Field(number uint32, made func() wire.Cell) wire.Cell {
	a.lock()
	defer a.unlock()
	for _, c := range a.cells {
		if c.key.State == number {
			return c.Cell
		}
	}
	c := &cell{Cell: made(), key: commit.StateKey{Grain: a.id(), State: number}}
	a.cells = append(a.cells, c)
	return c.Cell
}

// Schedulable implements wire.Activation.
func (a *activation) Schedulable(s wire.Schedule) error {
	if a.host.Schedulable == nil {
		return wire.ErrUnsupported
	}
	return a.host.Schedulable(s)
}
