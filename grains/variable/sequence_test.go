package variable_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	essay  = variable.Text("test.essay")
	column = variable.MovableList[string]("test.column")
)

type (
	shape    = crdt.Shape[string]
	places   = []crdt.Placement
	contents = []crdt.Content[string]
)

// Ada signs all drafts. Bob's ids are in the states.
var adasSignature = crdt.Signature{Seed: 1}

func ofAda(n uint64) crdt.Dot { return crdt.Dot{Actor: adasSignature.Name(), Counter: n} }
func ofBob(n uint64) crdt.Dot { return crdt.Dot{Actor: 7, Counter: n} }

func runOf(id crdt.Dot) crdt.Run { return crdt.Run{Actor: id.Actor, From: id.Counter, To: id.Counter} }

func placing(id crdt.Dot) shape  { return shape{Places: places{{Run: runOf(id)}}} }
func deleting(id crdt.Dot) shape { return shape{Deleted: []crdt.Run{runOf(id)}} }

func inserting(id crdt.Dot, value string) shape {
	return both(placing(id), shape{Contents: contents{{ID: id, Value: value}}})
}

func moving(id, to crdt.Dot) shape {
	return both(placing(to), shape{Contents: contents{{ID: to, Moved: id}}})
}

func both(a, b shape) shape {
	return shape{Places: append(a.Places, b.Places...), Contents: append(a.Contents, b.Contents...), Deleted: append(a.Deleted, b.Deleted...)}
}

func behind(parent crdt.Dot, s shape) shape {
	s.Places[0].Parent = parent
	return s
}

// Each row fails one check, and passes all others.
func TestReplicasCheckEdits(t *testing.T) {
	t.Parallel()

	state, err := crdt.TextOf(both(inserting(ofAda(1), "a"), inserting(ofBob(1), "b")))
	require.NoError(t, err)

	for name, c := range map[string]struct {
		draft shape
		says  string
	}{
		"an insertion":                    {behind(ofBob(1), inserting(ofAda(2), "x")), ""},
		"a repetition":                    {inserting(ofAda(1), "a"), ""},
		"a taken name with other content": {inserting(ofAda(1), "x"), "taken"},
		"a taken name in another place":   {behind(ofBob(1), inserting(ofAda(1), "a")), "taken"},
		"a name of another seed":          {inserting(ofBob(2), "x"), "taken"},
		"a missing parent":                {behind(ofBob(2), inserting(ofAda(2), "x")), crdt.Orphaned},
		"a deletion in advance":           {deleting(ofBob(2)), crdt.Orphaned},
	} {
		t.Run(name, func(t *testing.T) {
			draft, err := crdt.TextOf(c.draft)
			require.NoError(t, err)
			a := crdt.Admission{Stranger: true}
			crdt.Admit(draft.Signed(adasSignature), state, &a)
			require.Equal(t, c.says == "", a.Refused == nil)

			if c.says != "" {
				require.ErrorContains(t, a.Refused, c.says)
			}
		})
	}
}

// Friends know the seed of a device, and only the ledger knows who pushes a change.
func TestReplicasTakeNoSeedOfADevice(t *testing.T) {
	t.Parallel()
	draft, err := crdt.NewText().Splice(crdt.NewPen("bob", 1, 0).Draft(), 0, 0, "x")
	require.NoError(t, err)
	_, _, err = variable.TextKind(essay).Variable().Lattice.Effect(1, nil, draft.Append(nil))
	require.ErrorIs(t, err, crdt.ErrOtherWriter)
}

// Peek implements wire.HookPlace.
func (n *node) Peek(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	return n.Read(ctx, id, use)
}

// laterElement is what only a later build can read.
const laterElement = "new"

type ofLaterBuild struct{ error }

func (ofLaterBuild) DependsOnBuild() {}

func TestRulesSeeAllOfAnEdit(t *testing.T) {
	t.Parallel()

	older := text
	older.Decode = func(b []byte) (string, error) {
		if strings.HasSuffix(string(b), laterElement) {
			return "", ofLaterBuild{errors.New("an unknown case")}
		}
		return text.Decode(b)
	}

	own := func(_ context.Context, _ rules.Request[rules.Single], e string) (bool, error) { return e == "ada", nil }
	all := []rules.Rule{rules.Insert(column, rules.Anybody, own), rules.Cut(column, rules.Anybody, own)}
	insert, cut := all[:1], all[1:]
	hers := ofAda(1)
	his := ofBob(1)
	unread := ofBob(2)
	pending := ofBob(3)
	pendingMove := ofBob(4)
	hersPending := ofAda(2)
	next := ofAda(3)

	var state shape
	for _, s := range []shape{
		inserting(hers, "ada"), inserting(his, "bob"), inserting(unread, laterElement), placing(pending), moving(pending, pendingMove), placing(hersPending),
	} {
		state = both(state, s)
	}

	for name, c := range map[string]struct {
		rules []rules.Rule
		draft shape
		says  string
	}{
		"an insertion":                   {insert, inserting(next, "ada"), ""},
		"an insertion of another's":      {all, inserting(next, "bob"), "no rule"},
		"an insertion without Insert":    {cut, inserting(next, "ada"), "no rule"},
		"a removal":                      {cut, deleting(hers), ""},
		"a removal of another's":         {all, deleting(his), "no rule"},
		"a removal without Cut":          {insert, deleting(hers), "no rule"},
		"a move":                         {all, moving(hers, next), ""},
		"a move of another's":            {all, moving(his, next), "no rule"},
		"a move without Cut":             {insert, moving(hers, next), "no rule"},
		"a move without Insert":          {cut, moving(hers, next), "no rule"},
		"a removal before the content":   {all, deleting(pending), "has not arrived"},
		"a move before the content":      {all, moving(pending, next), "has not arrived"},
		"a move back before the content": {all, deleting(pendingMove), "has not arrived"},
		"a removal that repeats a place": {all, both(placing(hersPending), deleting(hersPending)), "has not arrived"},
		"a place without content":        {all, placing(next), "without content"},
		"a backspace":                    {all, both(placing(next), deleting(next)), ""},
		"a backspace without Insert":     {cut, both(placing(next), deleting(next)), "no rule"},
		"a backspace without Cut":        {insert, both(placing(next), deleting(next)), "no rule"},
		"an unreadable insertion":        {all, inserting(next, laterElement), "Upgrade"},
		"an unreadable removal":          {all, deleting(unread), "Upgrade"},
		"an unreadable move":             {all, moving(unread, next), "Upgrade"},
	} {
		t.Run(name, func(t *testing.T) {
			encode := func(s shape, as crdt.Signature) []byte {
				list, err := crdt.MovableListOf(s, text)
				require.NoError(t, err)
				return list.Signed(as).Append(nil)
			}

			n := newNode(1)
			id := wire.NewID(column.Name, "")
			n.kinds[column.Name] = variable.MovableListKind(column, older)
			_, err := n.object(id).Join(encode(state, crdt.Signature{}))
			require.NoError(t, err)
			book, err := rules.NewBook(c.rules, n.kinds)
			require.NoError(t, err)

			asked := &wire.Asked{Variable: id, Op: encode(c.draft, adasSignature), Place: n}
			err = book.MayAccess(wire.Asking(t.Context(), asked), wire.Access{Variable: id})
			if c.says == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.says)
			}

			require.Equal(t, c.says == "Upgrade", rules.Undecided(err))
		})
	}
}
