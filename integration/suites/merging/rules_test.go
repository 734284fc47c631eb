package merging

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

func is(principal string) rules.Who[string] {
	return func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Principal == principal, nil }
}

func titled(_ context.Context, _ rules.Request[string], p variable.Patch[string, Task]) (bool, error) {
	if p.Key != "t" || p.Value.Title == "" {
		return false, errors.New("a task needs a title")
	}
	return true, nil
}

// boardRules lets Ada update the title and Done, and Bob only put and delete.
func boardRules() graintest.Config {
	return graintest.Config{Rules: []rules.Rule{
		rules.Read(Tasks, rules.SignedIn),
		rules.Update(Tasks, is("ada"), []string{"Title"}, titled),
		rules.Update(Tasks, is("ada"), []string{"Done"}),
		rules.Put(Tasks, is("bob")), rules.Delete(Tasks, is("bob")),
	}}
}

// refusal pushes the changes of a device, and returns and dismisses its only refusal.
func (c *team) refusal(d *graintest.Device) *edge.Refusal {
	c.t.Helper()
	c.push(d)
	all := d.Refused()
	require.Len(c.t, all, 1)
	require.ErrorIs(c.t, all[0], grains.ErrDenied)

	d.Dismiss(all...)
	d.Disconnect()
	return all[0]
}

func TestEachChangedFieldNeedsARule(t *testing.T) {
	inTeam(t, boardRules(), func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{})
		bob := c.offline("bob", edge.Config{})
		c.update(bob, finish)
		require.Contains(t, c.refusal(bob).Reason, "requires rules.Update")
		c.update(ada, func(t *Task) {
			t.Title = "mine"
			t.Owner = "eve"
		})
		require.Contains(t, c.refusal(ada).Reason, "field Owner")
		c.update(ada, retitle(""))
		require.Contains(t, c.refusal(ada).Reason, "a task needs a title")
		require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "eve"}))
		c.refusal(ada)
		require.NoError(t, board(ada).Remove(c.ctx, "t"))
		c.refusal(ada)
		c.shows(first, ada, bob)

		c.update(ada, finish) // titled is not asked
		c.update(ada, func(t *Task) {
			t.Title = "both"
			t.Done = false
		})
		require.NoError(t, board(bob).Set(c.ctx, "u", first))
		c.push(ada, bob)
		require.Empty(t, append(ada.Refused(), bob.Refused()...))
		c.shows(Task{Owner: "ada", Title: "both"}, ada, bob)

		atSilos := variable.WithLevel(c.ctx, variable.All)
		session := must(ada.Online(c.ctx))
		steal := func(t *Task) { t.Owner = "eve" }
		require.ErrorIs(t, board(ada).Update(atSilos, "t", steal), grains.ErrDenied)
		require.ErrorIs(t, txn.Atomic(c.ctx, session, func(ctx context.Context) error { return board(session).Update(ctx, "t", steal) }), grains.ErrDenied)
		require.NoError(t, board(ada).Update(atSilos, "t", finish))
		require.NoError(t, txn.Atomic(c.ctx, session, func(ctx context.Context) error { return board(session).Update(ctx, "t", retitle("last")) }))
		c.push()
		c.shows(Task{Owner: "ada", Title: "last", Done: true}, ada, bob)
	})
}

// forged returns an operation of one update, with the id of the record at a silo.
func (c *team) forged(change func(*crdt.RegisterMapUpdate[string])) []byte {
	var state []byte
	require.NoError(c.t, wire.Of(c.Silo(0)).Read(c.ctx, board(c).ID(), func(o wire.Object) { state = o.State() }))
	verbatim := crdt.StringCodec[string]()
	key := string(codecString.Append(nil, "t"))
	id, _ := must(crdt.MergingMapCodec(verbatim, verbatim).Decode(state)).Record(key)
	u := crdt.RegisterMapUpdate[string]{Key: key, Record: id, Fields: crdt.PickFields(codecTask.Append(nil, Task{Title: "forged"}), []uint32{2})}
	change(&u)

	return crdt.AppendRegisterMapOp(nil, crdt.RegisterMapOp[string, string]{Update: []crdt.RegisterMapUpdate[string]{u}}, verbatim, verbatim)
}

func TestForgedUpdatesDoNotGetPastTheRules(t *testing.T) {
	inTeam(t, boardRules(), func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{})
		require.NoError(t, wire.Of(ada).Mutate(c.ctx, board(c).ID(), c.forged(func(u *crdt.RegisterMapUpdate[string]) {
			u.Fields = append(u.Fields, crdt.FieldValue{Number: 40})
		})))
		require.Contains(t, c.refusal(ada).Reason, "field #40")

		c.push(ada)
		for reason, change := range map[string]func(*crdt.RegisterMapUpdate[string]){
			"not that of field 2": func(u *crdt.RegisterMapUpdate[string]) {
				u.Fields[0].Bytes = string(codecTask.Append(nil, Task{Owner: "eve", Title: "forged"}))
			},
			"wire type":           func(u *crdt.RegisterMapUpdate[string]) { u.Fields[0] = crdt.FieldValue{Number: 3, Bytes: "\x1a\x00"} },
			"dated in the future": func(u *crdt.RegisterMapUpdate[string]) { u.Record.Timestamp = math.MaxInt64 - 5 },
		} {
			ctx, cancel := context.WithTimeout(variable.WithLevel(c.ctx, variable.All), 10*time.Second)
			require.ErrorContains(t, wire.Of(ada).Mutate(ctx, board(c).ID(), c.forged(change)), reason)
			cancel()
		}
		c.shows(first)

		// An update of a record that never comes displaces no other, and its time does not keep later writes from winning.
		c.update(c.Silo(0), retitle("honest"))
		require.NoError(t, wire.Of(ada).Mutate(c.ctx, board(c).ID(), c.forged(func(u *crdt.RegisterMapUpdate[string]) {
			u.Record = crdt.RecordID{Timestamp: math.MaxInt64 - 5, Hash: 1}
		})))
		c.push(ada)
		c.shows(Task{Owner: "ada", Title: "honest"}, ada)
		require.NoError(t, board(c.Silo(0)).Remove(c.ctx, "t"))
		require.NoError(t, wire.Of(c.Silo(0)).Read(c.ctx, board(c).ID(), func(o wire.Object) { require.NotContains(t, string(o.State()), "forged") }))
	})
}

func TestARefusedRecordAndItsUpdateAreRedone(t *testing.T) {
	allowed := false
	inTeam(t, graintest.Config{Authorize: func(context.Context, grains.Call) error {
		if !allowed {
			return errors.New("not yet")
		}
		return nil
	}}, func(t *testing.T, c *team) {
		ada := c.offline("ada", edge.Config{})
		require.NoError(t, board(ada).Set(c.ctx, "t", Task{Owner: "ada", Title: "new"}))
		c.update(ada, finish)
		c.push(ada)
		c.shows(first, ada)
		allowed = true
		require.NoError(t, ada.Redo(c.ctx, ada.Refused()...))

		c.push(ada)
		c.shows(Task{Owner: "ada", Title: "new", Done: true}, ada)
	})
}

func TestWrongRulesAreRefusedAtTheStart(t *testing.T) {
	t.Parallel()

	kinds := map[string]wire.Kind{}
	for _, k := range Grains() {
		kinds[k.Name()] = k
	}

	for reason, r := range map[string]rules.Rule{
		`no field "title"`:                    rules.Update(Tasks, rules.Anybody, []string{"title"}),
		"lists no field":                      rules.Update(Tasks, rules.Anybody, nil),
		"not a map with variable.MergeFields": rules.Update(Old, rules.Anybody, []string{"Title"}),
	} {
		_, err := rules.NewBook([]rules.Rule{r}, kinds)
		require.ErrorContains(t, err, reason)
	}
}
