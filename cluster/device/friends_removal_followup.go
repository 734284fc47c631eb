package device

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A change may miss a friend's addition that reaches the ledger after it (friends_removal.go). This file computes the follow-up
// of such a change for removals.finish: an operation that removes exactly the missed dots. It repeats nothing that the change has
// written, so it may be applied any number of times.

// removalDelta returns a delta that removes the dots which c has observed, and does nothing else. rename selects among those dots
// and renames them. removalDelta joins the effect of c twice, first without the dots and then with them, and returns what the
// second join has added.
func (v *variable) removalDelta(c *commit.Change, rename crdt.Renaming) (delta []byte) {
	state := v.empty()
	for _, rename := range []crdt.Renaming{func(crdt.Run, func(crdt.Run)) {}, rename} { // the second effect adds only those dots to the first
		op, err := v.renamed(c.Op, func(run crdt.Run, each func(crdt.Run)) {
			each(crdt.Run{Actor: crdt.FirstOverlay, From: 1, To: 1}) // some types cannot decode an operation that has observed nothing
			rename(run, each)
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

// setFollowUp returns an operation on a Set (in which additions win) or an RWSet (in which removals win) that removes from base
// the dots of the delta removed. It returns nil if no operation is due. Only these two types have operations that name their
// elements. more means that some dots are left for later.
//
// In a Set the operation is a removal. In an RWSet only a missed removal has a visible effect, and an addition cancels it. Either
// operation may be the opposite of what the original change did. So a missed dot is left for later while its element has an older
// dot of the same polarity (addition or removal), such as the change's own, because until then the missed dot makes no difference.
// onlyRemoves means that the change has no dots of its own, so that its follow-up does not have to wait.
func setFollowUp(base wire.Object, removed []byte, onlyRemoves bool) (op []byte, more bool) {
	verbatim := crdt.StringCodec[string]()

	// An RWSet is encoded as a Set of RWSet.Mark messages, each of which records the addition or the removal of an element. The
	// type has just produced both encodings, so decoding cannot fail.
	baseSet, _ := crdt.DecodeSet(base.State(), verbatim)
	removedSet, _ := crdt.DecodeSet(removed, verbatim)
	removalWins := KeepsRemovals(base)
	var followUp crdt.SetOp[string]
	for e := range baseSet.All() {
		dots := baseSet.Dots(e)
		missed := slices.DeleteFunc(slices.Clone(dots), func(d crdt.Dot) bool { return !removedSet.Context().Contains(d) })
		visible := true
		list := &followUp.Remove
		if removalWins {
			e, visible = removedBy(e)
			list = &followUp.Add
		}

		switch {
		case len(missed) == 0 || !visible:
		case onlyRemoves || missed[0] == dots[0]:
			*list, followUp.Observed = append(*list, e), append(followUp.Observed, missed...)
		default:
			more = true
		}
	}

	if followUp.IsZero() {
		return nil, more
	}

	return crdt.AppendSetOp(nil, followUp, verbatim), more
}

// removedBy decodes an RWSet.Mark (see crdt.proto). If the mark is a removal, it returns the removed element and true.
func removedBy(mark string) (element string, removes bool) {
	rest, removes := strings.CutPrefix(mark, "\x08\x01\x12") // field 1 is true, and field 2 follows
	element, _ = protowire.ConsumeString([]byte(rest))
	return element, removes
}
