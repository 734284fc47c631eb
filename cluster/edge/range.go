package edge

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Range is the variables of a family whose keys begin alike, such as the cards of one board. A node that holds it has each of them
// that its principal may read, and gets new ones as they appear. Offline, any other key of the range reads as empty, so new ones
// need no [Node.Create].
//
// The silos must allow the range itself too: see rules.Prefix and rules.Under. A node may hold 256 ranges.
//
//   - Keys and Watch have the keys whose variables have arrived and hold something. If a pending group has changed a key that
//     has yet to arrive, Keys waits for that key, or fails offline with ErrNotHeld. [Node.CatchUp] waits for the keys that have
//     appeared while the node was away.
//   - A device does not hear of a key that it may not read, and a read of that key fails with grains.ErrDenied after the next
//     contact. The silos ask again when the key changes, every five minutes, and after Recheck of a key in the range. A range
//     that is refused stays asked for until Release. To take a whole range away at once, call Revoke.
//   - Release of the range deletes its copies, except those that are held by themselves or by another range. Until then the
//     node gives up only the variables that are like new.
//   - An emptied Set, ORMap, MVRegister, EWFlag, Counter or BoundedCounter is like new, and leaves the range. Other types, such
//     as RWSet and Map, may remember a removal that would win over a write which has not seen it. So devices hold their emptied
//     keys too, although Keys omits them. DeletePrefix of the family deletes the variables of a range.
//   - A range may have 16,384 keys that are not like new, readable or not. Beyond that the error is grains.ErrTooLarge, and the
//     node never gets a part of the keys. It asks again within 30 seconds after the range fits.
//   - A range counts in the quota Readers, and each of its variables in Held. Over a quota the error is an ErrNotHeld that
//     names it, and the node goes on asking.
//   - A range is not listed while all replicas of some possible key are down. The node keeps the keys that it has.
type Range[K comparable] struct {
	prefix
	parse func(string) (K, error)
}

// Prefix returns the range of the keys whose text begins with a prefix of up to 256 bytes. End the prefix with a separator: "board1"
// also has the cards of "board12". The empty prefix is the whole family.
func Prefix[K comparable, H any](n *Node, f variable.Family[K, H], text string) Range[K] {
	return Range[K]{prefix{node: n, id: wire.NewID(f.Name, text)}, f.ParseKey}
}

// Under returns the range of the keys whose first field is first. K is a struct of several fields.
func Under[K, F comparable, H any](n *Node, f variable.Family[K, H], first F) Range[K] {
	firsts, err := wire.KeyCodecFor[struct{ First F }]()
	if k := reflect.TypeFor[K](); err != nil || k.Kind() != reflect.Struct || k.NumField() < 2 || k.Field(0).Type != reflect.TypeFor[F]() {
		r := Prefix(n, f, fmt.Sprint(first))
		r.wrong = fmt.Errorf("the keys of %s are no structs that have a %T and further fields. Convert the value, or use edge.Prefix", f.Name, first)
		return r
	}

	// The text of a struct key is the texts of its fields, joined by commas.
	return Prefix(n, f, firsts.Text(struct{ First F }{first})+",")
}

// Keys returns the keys whose variables hold something on this node, in the order of their texts. The node must hold the range.
// Keys waits while the silo sends the first list. The errors are those of [Node.Hold].
func (r Range[K]) Keys(ctx context.Context) ([]K, error) {
	texts, err := r.texts(ctx, r.node, false, 0)
	keys := make([]K, 0, len(texts))
	for _, text := range texts {
		if key, err := r.parse(text); err == nil { // skip a malformed key: no handle can name it, and it must not break the list
			keys = append(keys, key)
		}
	}

	return keys, err
}

// Watch yields Keys, and again whenever they have changed. It ends with an error: that of Keys, or of ctx.
func (r Range[K]) Watch(ctx context.Context) iter.Seq2[[]K, error] {
	return func(yield func([]K, error) bool) {
		var last []K
		for n := r.node; ; {
			n.mu.Lock()
			moved := n.nextEvent()
			n.mu.Unlock()

			keys, err := r.Keys(ctx)
			if err == nil {
				// last is nil only before the first yield: Keys returns an empty slice for no keys.
				if news := last == nil || !slices.Equal(keys, last); news && !yield(slices.Clone(keys), nil) {
					return
				}
				last = keys
				err = n.wait(ctx, moved)
			}

			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// keyRange is a Range. A page that has none does not link its methods.
type keyRange interface {
	ask(*device.Machine)
	hold(ctx context.Context, n *Node, isNew bool, lastFetch uint64) error
	release(*Node)
}

// prefix is a Range without the type of its keys.
type prefix struct {
	node  *Node
	id    wire.ID
	wrong error // why Under could not make the range; using the range returns it
}

// ID has the name of the family, and the prefix as its key.
func (p prefix) ID() grains.ID { return p.id }

func (p prefix) named(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the keys of %s that begin with %.300q: %w", p.id.Kind(), p.id.Key(), err)
}

// ask asks for the range, and does not wait. The error comes again in hold.
func (p prefix) ask(m *device.Machine) {
	if p.wrong == nil {
		_ = m.HoldPrefix(p.id, false)
	}
}

// hold asks the machine for the range, and waits until each of its keys has a copy. With isNew the range counts as empty, so
// no silo has to list it first. Only if something is lacking does hold try to connect. lastFetch is as in texts.
func (p prefix) hold(ctx context.Context, n *Node, isNew bool, lastFetch uint64) (err error) {
	if p.wrong != nil {
		return p.wrong
	}

	var lacking error
	n.step(func(m *device.Machine) {
		err = ErrClosed
		if !n.closed {
			err = m.HoldPrefix(p.id, isNew)
			_, _, lacking = m.Keys(p.id, true)
		}
	})

	if err != nil || lacking == nil {
		return p.named(err)
	}

	offline := n.contact(ctx)
	_, err = p.texts(ctx, n, true, lastFetch)
	if offline != nil && errors.Is(err, ErrNotHeld) {
		return &notHeld{err, offline}
	}

	return err
}

func (p prefix) release(n *Node) {
	if p.wrong == nil {
		n.step(func(m *device.Machine) { m.ReleasePrefix(p.id) })
	}
}

// texts returns the sorted keys that hold something. It waits while the silo is about to send the list of keys, or a copy
// that is missing. With all, as for Hold, each listed key without a copy is an error. Otherwise such a key is left out,
// unless that could hide a part of a group that shows. A refusal counts only if it answers a list after lastFetch.
func (p prefix) texts(ctx context.Context, n *Node, all bool, lastFetch uint64) (keys []string, err error) {
	if p.wrong != nil {
		return nil, p.wrong
	}

	ended := n.await(ctx, func(m *device.Machine) bool {
		if m.ListAgain(p.id, lastFetch) {
			n.applyEffects()
		}

		var coming bool
		keys, coming, err = m.Keys(p.id, all)
		return !coming && !n.closed
	})
	if ended != nil {
		return nil, p.named(ended)
	}

	return keys, p.named(err)
}
