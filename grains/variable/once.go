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

// Once identifies one change of a counter, so that it can be retried without counting twice. The zero Once is ready for use. It
// is not safe for concurrent use.
//
//	var once variable.Once
//	err := shown.AddOnce(ctx, &once, 1)
//	for errors.Is(err, grains.ErrUnknown) && ctx.Err() == nil {
//		time.Sleep(time.Second)
//		err = shown.AddOnce(ctx, &once, 1)
//	}
//
// The replica that may have applied the change has the change's id on disk, and retries go to that replica. While that silo is
// down they fail with grains.ErrUnknown. An hour after the first attempt they fail with [ErrTooLate]. After a *crdt.NoRights
// nothing was taken, and no earlier attempt will take anything.
//
// For a [Global] variable the region's ledger stores the id, and expires it by the clock of its leader. If that clock jumps
// ahead, or the next leader's clock is ahead, by more than 15 minutes, a retry may count again.
//
// A Once does not outlive its operating system process.
//
// No other replica accepts a retry. It cannot know whether the first replica has counted the change, and correcting a double
// count later could undo a threshold that was already reached.
type Once struct {
	write        wire.Once
	variable     wire.ID
	op           []byte
	firstAttempt time.Time
	done         bool
}

// ErrTooLate means that a change was not retried, because its replica may have forgotten the id. The change may have been
// applied. Its text reaches nodes of other releases, so it must not change.
var ErrTooLate = errors.New("the first try is more than an hour ago, and a repetition could count twice")

// These two strings are carried in a write's id and in an error's text, so they pass through silos of earlier releases, which do
// not log refusals. A refusal here is a *crdt.NoRights of a bounded counter, and to log it is to store it on disk. The variable
// engine, package host, has the same constants.
const (
	// renewableIDPrefix begins an id. It signals that the caller switches to a new id after a refusal that the replica has
	// logged.
	renewableIDPrefix = "."
	// finalRefusalText is part of the text of such a refusal.
	finalRefusalText = "no earlier try will take anything"
)

// mutateOnce applies a write at most once. A replica stores the id of each such write, and does not apply the write again. So o
// is in one of three states:
//
//   - Unsent: no replica can have applied the write. The attempt gets a new random id, and may go to any replica.
//   - In doubt (isRetry): the engine has recorded in o.write.Silo which replica may have applied it. The attempt has the same id,
//     and goes only to that replica.
//   - Done: the write was applied, and further attempts return nil.
//
// A bounded counter's refusal returns o to the unsent state only if no earlier attempt can still arrive: either the refusal
// answers the first attempt, or the replica has logged it (finalRefusalText). A "not executed" error for a retry says nothing
// about the earlier attempts, and so becomes an ErrUnknown.
func (h base) mutateOnce(ctx context.Context, o *Once, op []byte) error {
	if o == nil {
		return fmt.Errorf("variable %s: the Once is nil; declare one for each change, and pass it to every attempt", h.id)
	}

	isRetry := o.write.Silo != ""
	switch {
	case wire.BlockOf(ctx) != nil:
		return fmt.Errorf("variable %s: a Once in an atomic block: %w: use a plain write, and ask txn.Outcome if the transaction is in doubt",
			h.id, wire.ErrUnsupported)
	case !isRetry && !o.done:
		var id [18]byte
		wire.ReadRandom(id[:])
		*o = Once{write: wire.Once{ID: renewableIDPrefix + base64.RawURLEncoding.EncodeToString(id[:])}, variable: h.id, op: op, firstAttempt: time.Now()}
	case o.variable != h.id || !bytes.Equal(o.op, op):
		return fmt.Errorf("variable %s: the Once belongs to another change, of %s; use a new one for each change", h.id, o.variable)
	case o.done:
		return nil
	case max(time.Since(o.firstAttempt), time.Since(o.firstAttempt.Round(0))) > wire.OnceTime: // the monotonic clock stops while a machine sleeps
		return fmt.Errorf("variable %s: %w", h.id, ErrTooLate)
	}

	err := h.engine.Mutate(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Once = &o.write }), h.id, op)
	_, refused := errors.AsType[*crdt.NoRights](err)
	o.done = err == nil

	switch {
	case refused && (!isRetry || strings.Contains(err.Error(), finalRefusalText)):
		o.write.Silo = "" // no attempt with this id will take anything, so the next one gets a new id, and goes to any replica
	case isRetry && (errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrDenied) || errors.Is(err, wire.ErrNoSuchKind)):
		// WithoutFate strips the part of the text that states whether the write was executed.
		cause := wire.WithoutFate(err.Error())
		return fmt.Errorf("variable %s: %w: the change may have been made before, and was not repeated: %s", h.id, wire.ErrUnknown, cause)
	}

	return err
}
