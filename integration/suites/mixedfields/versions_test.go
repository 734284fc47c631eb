package mixedfields

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/after"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/before"
)

// These tests are about what rules and writes make of the versions and fields that their build does not show.

// draftOf returns an expense as the later build stores it. plain is its encoding in that version.
func draftOf(p variable.Place, plain []byte) []byte {
	kind, _ := wire.Of(p).Hosted("draft")
	return must(kind.Variable().Values.Recode(wire.Layered(2, plain)))
}

// setDraft writes any bytes as the draft.
func setDraft(ctx context.Context, p variable.Place, stored []byte) error {
	op := crdt.AppendRegisterOp(nil, crdt.RegisterOp[string]{Value: string(stored)}, crdt.StringCodec[string]())
	return wire.Of(p).Mutate(ctx, after.Draft.On(p).ID(), op)
}

// storedDraft returns the bytes that the draft's writer has made.
func storedDraft(t *testing.T, p variable.Place) []byte {
	var state []byte
	require.NoError(t, wire.Of(p).Read(t.Context(), wire.NewID("draft", ""), func(o wire.Object) { state = o.State() }))
	value, _ := must(crdt.RegisterCodec(crdt.StringCodec[string]()).Decode(state)).Get()
	return []byte(value)
}

// startUpgraded returns one silo that has run the earlier build, so that it can return to that.
func startUpgraded(t *testing.T, config graintest.Config) *graintest.Cluster {
	c := graintest.Start(t, 1, before.Grains())
	c.UpgradeWith(config, 0)
	return c
}

func startWithRules(t *testing.T) *graintest.Cluster {
	return startUpgraded(t, graintest.Config{Grains: after.Grains(), Rules: []rules.Rule{
		rules.Read(after.Draft, rules.SignedIn), rules.Assign(after.Draft, rules.SignedIn),
		rules.Read(after.Expenses, rules.SignedIn), rules.Write(after.Expenses, rules.SignedIn), rules.Admin(rules.ByPort),
	}})
}

func TestRulesRefuseVersionsThatDisagree(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithRules(t)
		ctx := t.Context()
		phone := c.DeviceWith("ada", edge.Config{Grains: after.Shared()})
		require.NoError(t, phone.Hold(ctx, after.Draft.On(phone)))

		// both stores an expense of ada's with some earlier version.
		both := func(earlier []byte) []byte {
			bytes := crdt.StringCodec[string]()
			codec := wire.Migrated(2, bytes, bytes, nil, func(string) string { return string(earlier) })
			return codec.Append(nil, string(wire.AppendString(nil, 1, "ada")))
		}

		for _, earlier := range [][]byte{
			wire.AppendString(nil, 1, "bob"),
			wire.AppendString(wire.AppendString(nil, 1, "ada"), 3, "?"),           // the migration panics
			wire.AppendString(wire.AppendString(nil, 1, "ada"), 9, "a new field"), // means the same
		} {
			require.NoError(t, setDraft(ctx, phone, both(earlier)))
			time.Sleep(5 * time.Second)
		}

		require.Len(t, phone.Refused(), 2)
		require.Zero(t, phone.Status().Pending)
		require.Contains(t, string(storedDraft(t, c.Silo(0))), "a new field")
	})
}

func TestAnEditOutlivesAMigrationThatFails(t *testing.T) {
	t.Parallel()
	for _, among := range []string{"?", "nobody"} { // a panic, and a NaN
		synctest.Test(t, func(t *testing.T) {
			c := startWithRules(t)
			ctx := t.Context()
			phone := c.DeviceWith("ada", edge.Config{Grains: before.Shared()})
			edit := before.Expense{Payer: "ada", Among: among}
			require.NoError(t, phone.Hold(ctx, before.Draft.On(phone), before.Expenses.At(phone, "rome")))
			require.NoError(t, errors.Join(before.Expenses.At(phone, "rome").Set(ctx, "odd", edit), before.Draft.On(phone).Set(ctx, edit)))

			time.Sleep(10 * time.Second)
			require.Empty(t, phone.Refused())
			require.Equal(t, 1, phone.Status().Pending, "only the change that a rule looks into waits")

			c.UpgradeWith(graintest.Config{Grains: before.Grains()}, 0)
			time.Sleep(time.Minute)
			draft, _, err := before.Draft.On(c.Silo(0)).Value(ctx)
			require.Equal(t, edit, must(draft, err))
			require.Equal(t, map[string]before.Expense{"odd": edit}, maps.Collect(must(before.Expenses.At(c.Silo(0), "rome").All(ctx))))
		})
	}
}

func TestAnOldBuildSavesAValueWithoutItsLaterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startUpgraded(t, graintest.Config{Grains: after.Grains()})
		ctx := t.Context()
		require.NoError(t, errors.Join(spend(ctx, c.Silo(0), "dinner", dinner())...))
		c.UpgradeWith(graintest.Config{Grains: before.Grains(), Rules: []rules.Rule{
			rules.Read(before.Expenses, rules.SignedIn), rules.Put(before.Expenses, rules.SignedIn),
			rules.Read(before.Draft, rules.SignedIn), rules.Assign(before.Draft, rules.SignedIn), rules.Admin(rules.ByPort),
		}}, 0)

		require.Equal(t, inEach(oldDinner), spentOld(ctx, c.Silo(0), "dinner"))
		phone := c.DeviceWith("ada", edge.Config{Grains: before.Shared()})
		expenses := before.Expenses.At(phone, "rome")
		require.NoError(t, phone.Hold(ctx, expenses))
		require.NoError(t, expenses.Set(ctx, "dinner", maps.Collect(must(expenses.All(ctx)))["dinner"]))
		time.Sleep(10 * time.Second)
		require.Zero(t, phone.Status().Pending)
		require.Empty(t, phone.Refused())

		require.EqualValues(t, 2, wire.VersionOf(storedDraft(t, c.Silo(0))))
		status, answer := ask(c.Silo(0), "/variables/draft", `{"set":`+shown(t, c.Silo(0), "/variables/draft")+`}`)
		require.Equal(t, http.StatusNoContent, status, answer)
		require.EqualValues(t, 1, wire.VersionOf(storedDraft(t, c.Silo(0))))
	})
}

func TestJSONKeepsUnknownFieldsBehindAPointer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, after.Grains())
		ctx := t.Context()
		refund := wire.AppendString(nil, 99, "a new field")
		require.NoError(t, setDraft(ctx, c, draftOf(c, wire.AppendString(nil, 7, string(refund)))))

		set := func(json string) after.Expense {
			status, answer := ask(c.Silo(0), "/variables/draft", `{"set":`+json+`}`)
			require.Equal(t, http.StatusNoContent, status, answer)
			e, _, err := after.Draft.On(c).Value(ctx)
			return must(e, err)
		}

		e := set(`{"refund":{"cents":5}}`)
		require.Equal(t, refund, e.Refund.Unknown.Append(nil))
		require.EqualValues(t, 5, e.Refund.Cents)
		require.Nil(t, e.Refund.Refund)
		require.Nil(t, set(`{"refund":null}`).Refund)
		require.Equal(t, &after.Expense{}, set(`{"refund":{}}`).Refund)
	})
}

func TestAPutLosesNothingThatItsBuildCannotShow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startUpgraded(t, graintest.Config{Grains: after.Grains()})
		ctx := t.Context()
		s := c.Silo(0)
		red := after.Label{Text: "urgent", Colour: "red"}
		require.NoError(t, errors.Join(after.Register.On(s).Set(ctx, tax31), after.Values.On(s).Set(ctx, tax31),
			after.Labels.On(s).Set(ctx, "tax", red), after.Expenses.At(s, "rome").Set(ctx, "dinner", dinner())))
		put := func(kind, key, json string, drop bool) error {
			d := must(c.Operator().Data(ctx))
			r := cluster.Record{Kind: kind, Key: key, Tag: get(t, d, kind, key).Tag, Value: []byte(json)}
			_, err := d.Put(ctx, r, cluster.PutOptions{DropUnknown: drop})
			return err
		}
		needsFlag := func(kind, key, json string) {
			t.Helper()
			require.ErrorContains(t, put(kind, key, json, false), "give --drop-unknown")
			require.NoError(t, put(kind, key, json, true))
		}

		c.Upgrade(0, before.Grains())
		const task = `{"title":"rent","note":"","size":0,"at":{"city":""}}`
		needsFlag("register", "", task)
		needsFlag("values", "", "["+task+"]")
		needsFlag("labels", "", `[{"key":"tax","value":{"text":"late"}}]`)
		require.NoError(t, put("expenses", "rome", `[{"key":"dinner","value":`+oldTaxiJSON+`}]`, false), "a later version does not count")
		riddle := before.Expense{Among: "?"}
		require.NoError(t, errors.Join(before.Draft.On(c.Silo(0)).Set(ctx, riddle), before.Expenses.At(c.Silo(0), "oslo").Set(ctx, "riddle", riddle)))

		c.Upgrade(0, after.Grains())
		require.Equal(t, map[string]after.Label{"tax": {Text: "late", Colour: "red"}}, maps.Collect(must(after.Labels.On(c.Silo(0)).All(ctx))))
		needsFlag("draft", "", taxiJSON)
		needsFlag("expenses", "oslo", `[{"key":"riddle","value":`+taxiJSON+`}]`)
	})
}
