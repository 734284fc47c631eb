package device

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A change may miss a friend's addition that reaches the ledger after it (friends_removal.go). This file computes the rest
// of such a change for removals.finish: an operation that ends exactly the missed dots. It repeats nothing that the change
// has written, so it may be applied any number of times.

// ended returns a delta that removes the dots which c has observed, and does nothing else. by chooses among those dots, and
// names them. It joins the effect of c twice, without the dots and with them, and returns what the second join has added.
func (v *variable) ended(c *commit.Change, by crdt.Renaming) (delta []byte) {
	state := v.empty()
	for _, by := range []crdt.Renaming{func(crdt.Run, func(crdt.Run)) {}, by} { // the second effect adds only those dots to the first
		op, err := v.renamed(c.Op, func(run crdt.Run, each func(crdt.Run)) {
			each(crdt.Run{Actor: crdt.FirstOverlay, From: 1, To: 1}) // some types cannot decode an operation that has observed nothing
			by(run, each)
		})
		if err == nil {
			delta, _, err = v.lattice.EffectAs(c.Opening.Name, nil, op, &crdt.Naming{After: c.After})
		}
		if err == nil && len(delta) > 0 {
			delta, err = state.Join(delta)
		}

		if err != nil { // this build cannot apply it
			return nil
		}
	}

	return delta
}

// restOfSet returns an operation of a Set or an RWSet that removes the dots of the delta ended from base; nil if none is
// due. Only these two types have operations that name their elements. more says that some dots are left for later.
//
// In a Set the operation is a removal. In an RWSet only a missed removal has a visible effect, and an addition ends it.
// Either may be the opposite of what the original change did. So a missed dot is left for later while its element has an
// older dot of the same sort, such as the change's own: until then the missed dot makes no difference. onlyRemoves says that
// the change has no dots of its own. Its rest need not wait.
func restOfSet(base wire.Object, ended []byte, onlyRemoves bool) (op []byte, more bool) {
	verbatim := crdt.StringCodec[string]()

	// An RWSet is encoded as a Set of marks. The type has just made both encodings.
	held, _ := crdt.DecodeSet(base.State(), verbatim)
	dead, _ := crdt.DecodeSet(ended, verbatim)
	removalWins := KeepsRemovals(base)
	var rest crdt.SetOp[string]
	for e := range held.All() {
		dots := held.Dots(e)
		missed := slices.DeleteFunc(slices.Clone(dots), func(d crdt.Dot) bool { return !dead.Context().Contains(d) })
		shows := true
		list := &rest.Remove
		if removalWins {
			e, shows = removedBy(e)
			list = &rest.Add
		}

		switch {
		case len(missed) == 0 || !shows:
		case onlyRemoves || missed[0] == dots[0]:
			*list, rest.Observed = append(*list, e), append(rest.Observed, missed...)
		default:
			more = true
		}
	}

	if rest.IsZero() {
		return nil, more
	}

	return crdt.AppendSetOp(nil, rest, verbatim), more
}

// removedBy returns the element of an encoded RWSet.Mark of crdt.proto, if that is a removal.
func removedBy(mark string) (element string, removes bool) {
	rest, removes := strings.CutPrefix(mark, "\x08\x01\x12") // field 1 is true, and field 2 follows
	element, _ = protowire.ConsumeString([]byte(rest))
	return element, removes
}
