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

// The machine keeps each refused change as a device.Refused. Its Place is its position in the store, so older ones have
// lower numbers. Its Refusal is the cause, and Reason is a text for that. This file wraps those for the application, and
// passes Redo and Dismiss on. A change of a group has the group's id in Group.ID, and the machine treats the group as a
// whole.

// Refusal is a change that was made with this store, and that the node has taken back.
//
// It is an error that is ErrRefused. It is a grains.ErrDenied too if Config.Authorize of the silos has refused it, an
// ErrDropped if they no longer declare the variable, an ErrLost if they have lost it, and a grains.ErrUnknown if they may have
// applied it. It is a variable.ErrDeleted if its variable, or another of its group, was deleted.
//
// It is a variable.Place too, at which the variable shows what the change has added or written:
//
//	lost, err := wine.Favorites.At(r, wine.UserID(r.Variable.Key())).All(ctx)
type Refusal struct {
	place
	Variable grains.ID
	// Removes says that the change removes something, which the refusal does not show.
	Removes bool
	// Group is the same number for all changes of a [Node.Group], and 0 for others. Redo and Dismiss take the whole group.
	Group uint64
	// Reason is the sentence with which a rule or a hook of the application has refused the change, or another change of its
	// group. Show it to the user. It is "" unless the refusal is a grains.ErrDenied.
	Reason string
	change device.Refused
}

// Error says why, and what to do.
func (r *Refusal) Error() string {
	// If a rule refuses a group, each reason begins with the name of the variable at fault. Do not name this variable twice.
	why := strings.TrimPrefix(r.change.Reason, device.GroupDenial(r.Variable))
	switch r.change.Refusal {
	case commit.CauseForgotten:
		why = "they do not remember whether this database, or a copy of it, has handed it in. Look at the variable before you make it again"
	case commit.CauseForked:
		why = "this device was cloned while it ran, and its clone has used the change's name. Look at the variable before you make it again"
	case commit.CauseWithdrawn:
		why = "the node has started over before they answered. Look at the variable before you make it again"
	case commit.CauseTooOld:
		why += ". Make it again"
	}

	return fmt.Sprintf("variable %v: %v: %s", r.Variable, ErrRefused, why)
}

// DenialReason returns Reason, for grains.DenialReason.
func (r *Refusal) DenialReason() string { return r.Reason }

// Is says which errors the refusal is.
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

// Refused returns the changes that the node has taken back, oldest first. They stay in the store until Redo or Dismiss.
func (n *Node) Refused() (all []*Refusal) {
	n.mu.Lock()
	defer n.mu.Unlock()

	refused := n.machine.Refused()
	reasons := device.DenialReasons(refused)
	for i, r := range refused {
		// Undelivered is the state that the change alone makes of an empty variable.
		shown := fixedEngine{wire.Of(place{}), n, r.Variable, func(m *device.Machine) (wire.Object, error) { return m.Undelivered(r), nil }}
		all = append(all, &Refusal{wire.NewPlace(refusalEngine{shown}), r.Variable, n.machine.Removes(r), r.Group.ID, reasons[i], r})
	}

	return all
}

// Redo makes refused changes again, oldest first, and takes them out of Refused. Each becomes a pending change in the same write
// of the store, so a crash neither loses nor doubles it. A change whose refusal is a grains.ErrUnknown may count twice then.
//
// Redo stops at the first error. That is one of a write, ErrDismissed, ErrPartOfGroup or ErrOtherCluster. The rest stays in Refused.
//
// A removal from a Set, an RWSet or a Map removes the elements as the node shows them now. In other types, a change removes or
// replaces only what it had seen. After a StartOver for another cluster, such a change may fail with ErrOtherCluster.
//
// A map with variable.MergeFields must be held, or the node online. A Set keeps the updates that were made to its record meanwhile.
func (n *Node) Redo(ctx context.Context, all ...*Refusal) error {
	all = slices.Clone(all)
	sort.Slice(all, func(i, j int) bool { return all[i].change.Place < all[j].change.Place })
	groups := map[uint64]bool{}
	for _, r := range all {
		if groups[r.Group] {
			continue
		}

		// redo makes a whole group again at its first change, so skip the others. Group 0 is no group.
		groups[r.Group] = r.Group != 0
		if err := n.redo(ctx, r); err != nil {
			return named(r.Variable, asFull(err))
		}
	}

	return nil
}

// redo returns when the change is stored, because the next one may have to observe it.
func (n *Node) redo(ctx context.Context, r *Refusal) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", err, wire.ErrNotExecuted)
	}

	var stored <-chan error
	remake := func() error {
		records, err := n.machine.Remake(r.change)
		n.applyEffects()
		if len(records) > 0 {
			stored = n.writer.commit(records...)
		}

		return err
	}

	err := n.whenHeld(ctx, r.Variable, remake)
	if r.Group != 0 && missing(err) { // it may be another variable of the group
		for _, other := range n.Refused() {
			if other.Group == r.Group && missing(err) && !errors.Is(err, ErrOffline) {
				err = n.whenHeld(ctx, other.Variable, remake)
			}
		}
	}

	if errors.Is(err, wire.ErrDenied) { // A user who may not read a map can still set its records.
		err = n.ifHeld(ctx, r.Variable, remake)
	}

	if stored != nil {
		return <-stored
	}

	return err
}

// Dismiss takes changes out of Refused, with the rest of their groups.
func (n *Node) Dismiss(all ...*Refusal) {
	gone := map[uint64]*Refusal{} // by group or by place; the number of a group is greater than any place
	for _, r := range all {
		gone[cmp.Or(r.Group, r.change.Place)] = r
	}

	n.step(func(m *device.Machine) {
		m.Dismiss(func(r device.Refused) bool {
			given := gone[cmp.Or(r.Group.ID, r.Place)]
			return given != nil && (r.Grouped() || r.Is(given.change))
		})
	})
}

// fixedEngine is the engine of a Refusal or a Leftover. It shows one state of one variable, and takes no writes or watches.
// state returns nil if this build cannot show it.
type fixedEngine struct {
	// Engine gets the methods that fixedEngine lacks. It is the engine of a zero place, which refuses everything.
	wire.Engine
	node     *Node
	variable wire.ID
	state    func(*device.Machine) (wire.Object, error)
}

// refusalEngine is the engine of a Refusal.
type refusalEngine struct{ fixedEngine }

// ShowsChange has handles of texts and lists show what was inserted.
func (refusalEngine) ShowsChange() bool { return true }

func (s fixedEngine) Hosted(name string) (wire.Kind, bool) { return (*engine)(s.node).Hosted(name) }

func (s fixedEngine) Mutate(_ context.Context, id wire.ID, _ []byte) error {
	return named(id, fmt.Errorf("a refusal or a leftover is only read. Pass a refusal to Redo, or make the change at the node: %w", wire.ErrUnsupported))
}

func (s fixedEngine) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	if id != s.variable || wire.ConsistencyOf(ctx).Tail != nil {
		return named(id, fmt.Errorf("a refusal or a leftover shows one value, of %v: %w", s.variable, wire.ErrUnsupported))
	}

	s.node.mu.Lock()
	state, err := s.state(s.node.machine)
	s.node.mu.Unlock()

	if state == nil {
		return named(id, cmp.Or(err, wire.ErrNoSuchKind))
	}

	use(state)
	return nil
}
