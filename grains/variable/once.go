package variable

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Once identifies one change of a counter, so that it can be repeated without counting twice. The zero Once is ready for use.
// It is not safe for concurrent use.
//
//	var once variable.Once
//	err := shown.AddOnce(ctx, &once, 1)
//	for errors.Is(err, grains.ErrUnknown) && ctx.Err() == nil {
//		time.Sleep(time.Second)
//		err = shown.AddOnce(ctx, &once, 1)
//	}
//
// The replica that may have made the change has its id on disk, and repetitions go there. While that silo is down they fail
// with grains.ErrUnknown. An hour after the first try they fail with [ErrTooLate]. After a *crdt.NoRights nothing was
// taken, and no earlier try will take anything.
//
// For a [Global] variable the region's ledger has the id, and forgets it by the clock of its leader. If that clock jumps ahead, or
// the next leader's is ahead, by more than 15 minutes, a repetition may count again.
//
// A Once does not outlive its process.
//
// No other replica takes a repetition. It cannot know that the first has not counted it, and correcting a double count
// later would undo thresholds.
type Once struct {
	write    wire.Once
	variable wire.ID
	op       []byte
	first    time.Time
	done     bool
}

// ErrTooLate says that a change was not repeated, because its replica may have forgotten the id. It may have been made.
var ErrTooLate = errors.New("the first try is more than an hour ago, and a repetition could count twice")

// These markers travel in a write's id and in an error's text, so they pass through silos of earlier releases, which log no
// refusal. Package host has the same constants.
const (
	// renewable begins an id. It says that the caller takes a new id after a refusal that the replica has logged.
	renewable = "."
	// refusedForGood is in the text of that refusal.
	refusedForGood = "no earlier try will take anything"
)

// mutateOnce makes a write at most once. A replica stores the id of each such write, and does not make it again. So o is in
// one of three states:
//
//   - Unsent: no replica may have made the write. The try gets a new random id, and may go to any replica.
//   - In doubt (again): the engine has noted in o.write.Silo which replica may have made it. The try has the same id, and goes
//     only there.
//   - Done: the write was made, and further tries return nil.
//
// A bounded counter's refusal leads back to unsent only if no earlier try can still arrive: it answers the first try, or the
// replica has logged it (refusedForGood). An error that says "not executed" of a repetition says nothing about the earlier
// tries, and so becomes an ErrUnknown.
func (h base) mutateOnce(ctx context.Context, o *Once, op []byte) error {
	if o == nil {
		return fmt.Errorf("variable %s: the Once is nil; declare one for each change, and pass it to every try", h.id)
	}

	again := o.write.Silo != ""
	switch {
	case wire.BlockOf(ctx) != nil:
		return fmt.Errorf("variable %s: a Once in an atomic block: %w: use a plain write, and ask txn.Outcome if the transaction is in doubt",
			h.id, wire.ErrUnsupported)
	case !again && !o.done:
		var id [18]byte
		wire.ReadRandom(id[:])
		*o = Once{write: wire.Once{ID: renewable + base64.RawURLEncoding.EncodeToString(id[:])}, variable: h.id, op: op, first: time.Now()}
	case o.variable != h.id || !bytes.Equal(o.op, op):
		return fmt.Errorf("variable %s: the Once belongs to another change, of %s; use a new one for each change", h.id, o.variable)
	case o.done:
		return nil
	case max(time.Since(o.first), time.Since(o.first.Round(0))) > wire.OnceTime: // the monotonic clock stops while a machine sleeps
		return fmt.Errorf("variable %s: %w", h.id, ErrTooLate)
	}

	err := h.engine.Mutate(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Once = &o.write }), h.id, op)
	_, refused := errors.AsType[*crdt.NoRights](err)
	o.done = err == nil

	switch {
	case refused && (!again || strings.Contains(err.Error(), refusedForGood)):
		o.write.Silo = "" // no try under this id takes anything, so the next has a new id, and goes to any replica
	case again && (errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrDenied) || errors.Is(err, wire.ErrNoSuchKind)):
		why := wire.WithoutFate(err.Error())
		return fmt.Errorf("variable %s: %w: the change may have been made before, and was not repeated: %s", h.id, wire.ErrUnknown, why)
	}

	return err
}
