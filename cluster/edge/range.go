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

// Range is the set of variables of a family whose keys share a prefix, such as the cards of one board. A node that holds it has
// each of them that its principal may read, and gets new ones as they appear. Offline, any other key of the range reads as empty,
// so new keys need no [Node.Create].
//
// The silos must allow the range itself too: see rules.Prefix and rules.Under. A node may hold 256 ranges.
//
//   - Keys and Watch return the keys whose variables have arrived and are not empty. If a pending group has changed a key that
//     has yet to arrive, Keys waits for that key, or fails offline with ErrNotHeld. [Node.CatchUp] waits for the keys that have
//     appeared while the node was away.
//   - A device is not told about a key that it may not read, and a read of that key fails with grains.ErrDenied after the next
//     contact with a silo. The silos check access again when the key changes, every five minutes, and after Recheck of a key in
//     the range. A denied range stays requested until Release. To revoke access to a whole range at once, call Revoke.
//   - Release of the range deletes its copies, except those that are held individually or through another range. Until then the
//     node drops only the variables that are in their initial state.
//   - An emptied Set, ORMap, MVRegister, EWFlag, Counter or BoundedCounter is back in its initial state, and leaves the range.
//     Other types, such as RWSet and Map, may remember a removal that would win over a write which has not seen it. So devices
//     hold their emptied keys too, although Keys omits them. DeletePrefix of the family deletes the variables of a range.
//   - A range may have 16,384 keys that are not in their initial state, readable or not. Beyond that the error is
//     grains.ErrTooLarge, and the node never gets a partial list of keys. It requests the range again within 30 seconds after the
//     range is back within the limit.
//   - A range counts towards the silos' Quota.Readers, and each of its variables towards Quota.Held. Over a quota the error is an
//     ErrNotHeld that names the quota, and the node keeps retrying.
//   - The silos send no list of a range's keys while all replicas of some possible key are down. The node keeps the keys that it
//     has.
type Range[K comparable] struct {
	prefix
	parse func(string) (K, error)
}

// Prefix returns the range of the keys whose text begins with a prefix of up to 256 bytes. End the prefix with a separator:
// "board1" also matches the cards of "board12". The empty prefix is the whole family.
func Prefix[K comparable, H any](n *Node, f variable.Family[K, H], text string) Range[K] {
	return Range[K]{prefix{node: n, id: wire.NewID(f.Name, text)}, f.ParseKey}
}

// Under returns the range of the keys whose first field is first. K is a struct of several fields.
func Under[K, F comparable, H any](n *Node, f variable.Family[K, H], first F) Range[K] {
	codec, err := wire.KeyCodecFor[struct{ First F }]()
	if k := reflect.TypeFor[K](); err != nil || k.Kind() != reflect.Struct || k.NumField() < 2 || k.Field(0).Type != reflect.TypeFor[F]() {
		r := Prefix(n, f, fmt.Sprint(first))
		r.err = fmt.Errorf("the keys of %s are not structs that have a %T and further fields. Convert the value, or use edge.Prefix", f.Name, first)
		return r
	}

	// The text of a struct key is the texts of its fields, joined by commas.
	return Prefix(n, f, codec.Text(struct{ First F }{first})+",")
}

// Keys returns the keys whose variables are not empty on this node, in the order of their texts. The node must hold the range.
// Keys waits while the silo sends the first list. The errors are those of [Node.Hold].
func (r Range[K]) Keys(ctx context.Context) ([]K, error) {
	texts, err := r.keyTexts(ctx, r.node, false, 0)
	keys := make([]K, 0, len(texts))
	for _, text := range texts {
		if key, err := r.parse(text); err == nil { // skip a malformed key: no handle can name it, and it must not break the list
			keys = append(keys, key)
		}
	}

	return keys, err
}

// Watch yields the result of Keys, and yields it again whenever it changes. It ends with an error: that of Keys, or of ctx.
func (r Range[K]) Watch(ctx context.Context) iter.Seq2[[]K, error] {
	return func(yield func([]K, error) bool) {
		var last []K
		for n := r.node; ; {
			n.mu.Lock()
			event := n.nextEvent()
			n.mu.Unlock()

			keys, err := r.Keys(ctx)
			if err == nil {
				// last is nil only before the first yield: Keys returns an empty slice for no keys.
				if changed := last == nil || !slices.Equal(keys, last); changed && !yield(slices.Clone(keys), nil) {
					return
				}
				last = keys
				err = n.wait(ctx, event)
			}

			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// keyRange is implemented by Range. It is an interface so that a page that uses no ranges does not link their methods.
type keyRange interface {
	request(*device.Machine)
	hold(ctx context.Context, n *Node, isNew bool, lastFetch uint64) error
	release(*Node)
}

// prefix is a Range without the type of its keys.
type prefix struct {
	node *Node
	id   wire.ID
	err  error // why Under could not create the range; every use of the range returns this error
}

// ID returns an id that has the name of the family as its kind, and the prefix as its key.
func (p prefix) ID() grains.ID { return p.id }

func (p prefix) wrapErr(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the keys of %s that begin with %.300q: %w", p.id.Kind(), p.id.Key(), err)
}

// request asks the state machine for the range, and does not wait. It ignores the error, which hold gets again.
func (p prefix) request(m *device.Machine) {
	if p.err == nil {
		_ = m.HoldPrefix(p.id, false)
	}
}

// hold asks the state machine for the range, and waits until each of its keys has a copy. If isNew is set, the range counts as
// empty, so no silo has to list it first. hold tries to connect only if something is missing. See keyTexts for lastFetch.
func (p prefix) hold(ctx context.Context, n *Node, isNew bool, lastFetch uint64) (err error) {
	if p.err != nil {
		return p.err
	}

	var missingErr error
	n.step(func(m *device.Machine) {
		err = ErrClosed
		if !n.closed {
			err = m.HoldPrefix(p.id, isNew)
			_, _, missingErr = m.Keys(p.id, true)
		}
	})

	if err != nil || missingErr == nil {
		return p.wrapErr(err)
	}

	connectErr := n.ensureOnline(ctx)
	_, err = p.keyTexts(ctx, n, true, lastFetch)
	if connectErr != nil && errors.Is(err, ErrNotHeld) {
		return &notHeldError{err, connectErr}
	}

	return err
}

func (p prefix) release(n *Node) {
	if p.err == nil {
		n.step(func(m *device.Machine) { m.ReleasePrefix(p.id) })
	}
}

// keyTexts returns the sorted keys whose variables are not empty. It waits while the silo is about to send the list of keys, or a
// missing copy. If requireAll is set, as for Hold, any listed key without a copy is an error. Otherwise such a key is omitted,
// unless that could hide part of a visible group. A denial counts only if it answers a list request that was sent after the fetch
// with the number lastFetch (see Node.whenHeldAfter).
func (p prefix) keyTexts(ctx context.Context, n *Node, requireAll bool, lastFetch uint64) (keys []string, err error) {
	if p.err != nil {
		return nil, p.err
	}

	waitErr := n.await(ctx, func(m *device.Machine) bool {
		if m.ListAgain(p.id, lastFetch) {
			n.applyEffects()
		}

		var isExpected bool
		keys, isExpected, err = m.Keys(p.id, requireAll)
		return !isExpected && !n.closed
	})
	if waitErr != nil {
		return nil, p.wrapErr(waitErr)
	}

	return keys, p.wrapErr(err)
}
