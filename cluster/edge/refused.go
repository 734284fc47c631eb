package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The state machine keeps each refused change as a device.Refused. Its field Place is the change's position in the store, so
// older changes have lower numbers. Its field Refusal is the cause, and Reason describes the cause as text. This file wraps those
// values for the application, and forwards Redo and Dismiss to the state machine. A change that belongs to a group has the
// group's id in Group.ID, and the state machine treats the group as a whole.

// Refusal is a change that was made with this store, and that the node has rolled back.
//
// It is an error that matches ErrRefused. It also matches grains.ErrDenied if Config.Authorize of the silos has refused the
// change, ErrDropped if the silos no longer declare the variable, ErrLost if they have lost the change, and grains.ErrUnknown if
// they may have applied it. It matches variable.ErrDeleted if its variable, or another variable of its group, was deleted.
//
// It is a variable.Place too, at which the variable shows what the change has added or written:
//
//	lost, err := wine.Favorites.At(r, wine.UserID(r.Variable.Key())).All(ctx)
type Refusal struct {
	place
	Variable grains.ID
	// Removes reports whether the change removes something. Reading the variable at the refusal does not show removals.
	Removes bool
	// Group is the same number for all changes of a [Node.Group], and 0 for others. Redo and Dismiss apply to the whole group.
	Group uint64
	// Reason is the message with which a rule or a hook of the application has refused the change, or another change of its
	// group. Show it to the user. It is "" unless the refusal is a grains.ErrDenied.
	Reason string
	change device.Refused
}

// Error explains why the change was refused, and what to do.
func (r *Refusal) Error() string {
	// If a rule refuses a group, each reason begins with the name of the variable at fault. Do not name this variable twice.
	reason := strings.TrimPrefix(r.change.Reason, device.GroupDenial(r.Variable))
	switch r.change.Refusal {
	case commit.CauseForgotten:
		reason = "they do not remember whether this database, or a copy of it, has pushed it. Check the variable before you repeat the change"
	case commit.CauseForked:
		reason = "this device was cloned while running, and the clone has used the same change id. Check the variable before you repeat the change"
	case commit.CauseWithdrawn:
		reason = "the node has started over before they answered. Check the variable before you repeat the change"
	case commit.CauseTooOld:
		reason += ". Make it again"
	}

	return fmt.Sprintf("variable %v: %v: %s", r.Variable, ErrRefused, reason)
}

// DenialReason returns Reason, for grains.DenialReason.
func (r *Refusal) DenialReason() string { return r.Reason }

// Is reports whether the refusal matches target. See [Refusal] for the errors that it matches.
func (r *Refusal) Is(target error) bool {
	switch r.change.Refusal {
	case commit.CauseDenied:
		return target == ErrRefused || target == wire.ErrDenied
	case commit.CauseInvalid: // only the text of the reason tells these errors apart
		return target == ErrRefused || (target == ErrDropped || target == ErrLost || target == wire.ErrDeleted) && r.change.Reason == target.Error()
	case commit.CauseForgotten, commit.CauseForked, commit.CauseWithdrawn:
		return target == ErrRefused || target == wire.ErrUnknown
	}

	return target == ErrRefused
}

// Refused returns the changes that the node has rolled back, oldest first. They stay in the store until Redo or Dismiss.
func (n *Node) Refused() (refusals []*Refusal) {
	n.mu.Lock()
	defer n.mu.Unlock()

	refused := n.machine.Refused()
	reasons := device.DenialReasons(refused)
	for i, r := range refused {
		// Undelivered returns the state that results from applying only this change to an empty variable.
		readOnly := fixedEngine{wire.Of(place{}), n, r.Variable, func(m *device.Machine) (wire.Object, error) { return m.Undelivered(r), nil }}
		refusals = append(refusals, &Refusal{wire.NewPlace(refusalEngine{readOnly}), r.Variable, n.machine.Removes(r), r.Group.ID, reasons[i], r})
	}

	return refusals
}

// Redo retries refused changes, oldest first, and removes them from Refused. Each becomes a pending change in the same write of
// the store, so a crash neither loses nor duplicates it. A change whose refusal is a grains.ErrUnknown may then be applied twice.
//
// Redo stops at the first error, which is the error of a write, ErrDismissed, ErrPartOfGroup or ErrOtherCluster. The remaining
// changes stay in Refused.
//
// A removal from a Set, an RWSet or a Map removes the elements as the node shows them now. In other types, a change removes or
// replaces only what it had seen. After a StartOver for another cluster, such a change may fail with ErrOtherCluster.
//
// To redo a change to a map with variable.MergeFields, the node must hold the map or be online. Redoing a call of that map's Set
// method keeps the updates that were made to the record in the meantime.
func (n *Node) Redo(ctx context.Context, refusals ...*Refusal) error {
	refusals = slices.Clone(refusals)
	sort.Slice(refusals, func(i, j int) bool { return refusals[i].change.Place < refusals[j].change.Place })
	redoneGroups := map[uint64]bool{}
	for _, r := range refusals {
		if redoneGroups[r.Group] {
			continue
		}

		// redo retries a whole group at its first change, so skip the group's other changes. A Group of 0 means that the change
		// is not in a group.
		redoneGroups[r.Group] = r.Group != 0
		if err := n.redo(ctx, r); err != nil {
			return wrapErr(r.Variable, asErrFull(err))
		}
	}

	return nil
}

// redo retries one refused change, or its whole group. It waits until the change is stored, because the next change may remove or
// replace what this one adds.
func (n *Node) redo(ctx context.Context, r *Refusal) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", err, wire.ErrNotExecuted)
	}

	var stored <-chan error
	redoChange := func() error {
		records, err := n.machine.Remake(r.change) // creates the change again, and returns the records to store
		n.applyEffects()
		if len(records) > 0 {
			stored = n.writer.commit(records...)
		}

		return err
	}

	err := n.whenHeld(ctx, r.Variable, redoChange)
	if r.Group != 0 && needsFetch(err) { // the missing copy may be that of another variable of the group
		for _, other := range n.Refused() {
			if other.Group == r.Group && needsFetch(err) && !errors.Is(err, ErrOffline) {
				err = n.whenHeld(ctx, other.Variable, redoChange)
			}
		}
	}

	// The silos may refuse to send a copy of a map to a user who is still allowed to set its records. So retry without fetching.
	if errors.Is(err, wire.ErrDenied) {
		err = n.ifHeld(ctx, r.Variable, redoChange)
	}

	if stored != nil {
		return <-stored
	}

	return err
}

// Dismiss removes changes from Refused, together with the other changes of their groups.
func (n *Node) Dismiss(refusals ...*Refusal) {
	dismissed := map[uint64]*Refusal{} // keyed by group id or by Place; a group id is greater than any Place
	for _, r := range refusals {
		dismissed[cmp.Or(r.Group, r.change.Place)] = r
	}

	n.step(func(m *device.Machine) {
		m.Dismiss(func(r device.Refused) bool {
			match := dismissed[cmp.Or(r.Group.ID, r.Place)]
			return match != nil && (r.Grouped() || r.Is(match.change))
		})
	})
}

// fixedEngine is the engine of a Refusal, or of a Leftover (a state that StartOver has set aside). It shows one state of one
// variable, and rejects writes and watches. state returns nil if this build cannot show the variable.
type fixedEngine struct {
	// Engine supplies the methods that fixedEngine lacks. It is the engine of a zero place, which rejects every call.
	wire.Engine
	node     *Node
	variable wire.ID
	state    func(*device.Machine) (wire.Object, error)
}

// refusalEngine is the engine of a Refusal.
type refusalEngine struct{ fixedEngine }

// ShowsChange makes handles of texts and lists show what was inserted.
func (refusalEngine) ShowsChange() bool { return true }

func (s fixedEngine) Hosted(name string) (wire.Kind, bool) { return (*engine)(s.node).Hosted(name) }

func (s fixedEngine) Mutate(_ context.Context, id wire.ID, _ []byte) error {
	return wrapErr(id, fmt.Errorf("a refusal or a leftover is only read. Pass a refusal to Redo, or make the change at the node: %w", wire.ErrUnsupported))
}

func (s fixedEngine) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	if id != s.variable || wire.ConsistencyOf(ctx).Tail != nil {
		return wrapErr(id, fmt.Errorf("a refusal or a leftover shows one value, of %v: %w", s.variable, wire.ErrUnsupported))
	}

	s.node.mu.Lock()
	state, err := s.state(s.node.machine)
	s.node.mu.Unlock()

	if state == nil {
		return wrapErr(id, cmp.Or(err, wire.ErrNoSuchKind))
	}

	use(state)
	return nil
}
