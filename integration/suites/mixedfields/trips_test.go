package mixedfields

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/after"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/before"
)

// These tests are about values with slices, maps, times and floats, and about their migration.

func dinner() after.Expense {
	return after.Expense{
		Payer: "ada", Cents: 900, Participants: []string{"ada", "bob", "cy"}, Day: time.Date(2026, 5, 1, 18, 0, 0, 7, time.UTC), Rate: 1.5,
		Tips: map[string]int64{"bob": 1, "ada": 2}, Refund: &after.Expense{Cents: 5},
	}
}

var (
	oldDinner = before.Expense{Payer: "ada", Cents: 900, Among: "ada bob cy"}
	oldTaxi   = before.Expense{Payer: "bob", Cents: 200, Among: "ada bob"}
	taxi      = after.Expense{Payer: "bob", Cents: 200, Participants: []string{"ada", "bob"}}
)

const (
	dinnerJSON = `{"payer":"ada","cents":900,"participants":["ada","bob","cy"],"day":"2026-05-01T18:00:00.000000007Z","rate":1.5,"tips":{"ada":2,"bob":1},` +
		`"refund":{"payer":"","cents":5,"participants":[],"day":"0001-01-01T00:00:00Z","rate":0,"tips":{},"refund":null}}`
	taxiJSON    = `{"payer":"bob","cents":200,"participants":["ada","bob"],"day":"0001-01-01T00:00:00Z","rate":0,"tips":{},"refund":null}`
	oldTaxiJSON = `{"payer":"bob","cents":200,"among":"ada bob"}`
)

// spend writes an expense into a variable of each type.
func spend(ctx context.Context, p variable.Place, id string, e after.Expense) []error {
	return []error{
		after.Expenses.At(p, "rome").Set(ctx, id, e), after.Draft.On(p).Set(ctx, e), after.Proposals.On(p).Set(ctx, e),
		after.History.On(p).Append(ctx, e), after.Agenda.On(p).Insert(ctx, 0, e),
	}
}

func spendOld(ctx context.Context, p variable.Place, id string, e before.Expense) error {
	return errors.Join(
		before.Expenses.At(p, "rome").Set(ctx, id, e), before.Draft.On(p).Set(ctx, e), before.Proposals.On(p).Set(ctx, e),
		before.History.On(p).Append(ctx, e), before.Agenda.On(p).Insert(ctx, 0, e))
}

// spent returns what each of those variables shows of the last expense.
func spent(ctx context.Context, p variable.Place, id string) []after.Expense {
	draft, _, err := after.Draft.On(p).Value(ctx)
	history := list(after.History.On(p).All(ctx))
	return []after.Expense{
		maps.Collect(must(after.Expenses.At(p, "rome").All(ctx)))[id], must(draft, err), must(after.Proposals.On(p).Values(ctx))[0],
		history[len(history)-1], list(after.Agenda.On(p).All(ctx))[0],
	}
}

func spentOld(ctx context.Context, p variable.Place, id string) []before.Expense {
	draft, _, err := before.Draft.On(p).Value(ctx)
	history := list(before.History.On(p).All(ctx))
	return []before.Expense{
		maps.Collect(must(before.Expenses.At(p, "rome").All(ctx)))[id], must(draft, err), must(before.Proposals.On(p).Values(ctx))[0],
		history[len(history)-1], list(before.Agenda.On(p).All(ctx))[0],
	}
}

func inEach[E any](e E) []E { return slices.Repeat([]E{e}, 5) }

func owed(ctx context.Context, p variable.Place) map[string]int64 {
	all := map[string]int64{}
	for e := range must(dataflow.On(p, after.Owed).All(ctx)) {
		all[e.Key.User] = e.Value
	}
	return all
}

// ask sends a request to the JSON API of a silo: a POST if there is a body.
func ask(s *silo.Silo, path, body string) (status int, answer string) {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	w := httptest.NewRecorder()
	if body != "" {
		r = httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
	}

	served := silo.APIConfig{Serve: strings.Split(path, "/")[2:3]}
	s.API(func(*http.Request) (string, error) { return "ada", nil }, served).ServeHTTP(w, r)
	return w.Code, strings.TrimSpace(string(must(io.ReadAll(w.Body))))
}

func shown(t *testing.T, s *silo.Silo, path string) string {
	t.Helper()
	status, answer := ask(s, path, "")
	require.Equal(t, http.StatusOK, status, answer)
	return answer
}

func get(t *testing.T, d *cluster.Data, kind, key string) (last cluster.Record) {
	t.Helper()
	for r, err := range d.Get(t.Context(), kind, key) {
		require.NoError(t, err)
		last = r
	}

	return last
}

func TestValuesAreRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		move := dataflow.Move("archiving", after.Draft, after.Archive, func(e after.Expense) flow.Entry[string, after.Expense] {
			return flow.Entry[string, after.Expense]{Key: e.Payer, Value: e}
		})
		c := graintest.Start(t, 3, append(after.Grains(), move.Kind()))
		ctx := t.Context()
		phone := c.Device("ada")
		trip := dataflow.In(c, after.ByDay, "rome")
		require.NoError(t, phone.Hold(ctx, after.Expenses.At(phone, "rome"), after.Draft.On(phone), after.Proposals.On(phone),
			after.History.On(phone), after.Agenda.On(phone), dataflow.In(phone, after.ByDay, "rome")))
		require.NoError(t, after.Expenses.At(c, "rome").Set(ctx, "taxi", taxi))

		phone.Disconnect()
		written := dinner()
		written.Day, written.Refund.Participants = written.Day.In(time.FixedZone("Rome", 7200)), []string{}
		require.NoError(t, errors.Join(spend(ctx, phone, "dinner", written)...))
		written.Participants[0] = "eve"

		for _, e := range spent(ctx, phone, "dinner") {
			e.Participants[0] = "eve"
			e.Tips["eve"] = 1
			e.Refund.Cents = 0
		}

		require.Equal(t, inEach(dinner()), spent(ctx, phone, "dinner"), "writers and readers have copies")
		require.Equal(t, []after.Expense{dinner()}, list(dataflow.On(phone, after.Drafts).All(ctx)), "the device computes this view")
		phone.Restart()
		phone.Connect()
		require.NoError(t, phone.Flush(ctx))
		time.Sleep(5 * time.Second)
		require.Equal(t, inEach(dinner()), spent(ctx, c, "dinner"))
		require.Equal(t, map[string]after.Expense{"ada": dinner()}, maps.Collect(must(after.Archive.On(c).All(ctx))))

		rows := []after.Row{{Trip: "rome", ID: "dinner", Expense: dinner()}, {Trip: "rome", ID: "taxi", Expense: taxi}}
		first := must(trip.Page(ctx, "", 1))
		require.Equal(t, rows, append(first.Items, must(trip.Page(ctx, first.Next, 1)).Items...))

		list(trip.All(ctx))[0].Expense.Participants[0] = "eve"
		require.ElementsMatch(t, rows, list(trip.All(ctx)))
		require.ElementsMatch(t, rows, list(dataflow.In(phone, after.ByDay, "rome").All(ctx)))
		require.True(t, must(dataflow.On(c, after.Rows).Contains(ctx, rows[0])))
		require.Equal(t, map[string]int64{"ada": 400, "bob": 400, "cy": 300}, owed(ctx, c))
		require.Contains(t, shown(t, c.Silo(1), "/views/by-day/page?group=rome&size=1"), dinnerJSON)

		// Each watcher changes what it is given.
		payers := make(chan string, 2)
		for range cap(payers) {
			go func() {
				for change := range trip.Watch(ctx) {
					if len(change.Died) > 0 {
						payer := change.Died[0].Expense.Participants[0]
						change.Died[0].Expense.Participants[0] = "eve"
						payers <- payer
						return
					}
				}
			}()

			synctest.Wait()
		}

		require.NoError(t, after.Expenses.At(c, "rome").Remove(ctx, "dinner"))
		require.Equal(t, []string{"ada", "ada"}, []string{<-payers, <-payers})
		time.Sleep(time.Second)
		require.Equal(t, map[string]int64{"ada": 100, "bob": 100}, owed(ctx, c))
	})
}

func TestNaNIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, after.Grains())
		ctx := t.Context()
		wrong := dinner()
		wrong.Refund.Rate = math.NaN()
		for _, err := range spend(ctx, c, "wrong", wrong) {
			require.ErrorContains(t, err, "Refund.Rate: a variable or a view cannot hold a NaN")
		}
		status, answer := ask(c.Silo(0), "/variables/draft", `{"set":{"rate":"NaN"}}`)
		require.Equal(t, http.StatusBadRequest, status, answer)
		require.Contains(t, answer, "cannot hold a NaN")

		// A device whose code does not check.
		phone := c.Device("ada")
		require.NoError(t, phone.Hold(ctx, after.Draft.On(phone)))
		value := wire.Layered(2, wire.AppendFloat64(nil, 5, math.NaN()))
		op := crdt.AppendRegisterOp(nil, crdt.RegisterOp[string]{Value: string(value)}, crdt.StringCodec[string]())
		require.NoError(t, wire.Of(phone).Mutate(ctx, after.Draft.On(phone).ID(), op))
		time.Sleep(5 * time.Second)
		require.Len(t, phone.Refused(), 1)

		require.NoError(t, after.Draft.On(c).Set(ctx, taxi))
		time.Sleep(time.Second)
		_, err := dataflow.On(c, after.Ratios).All(ctx)
		require.ErrorAs(t, err, new(*dataflow.OperatorError))
		require.ErrorContains(t, err, "cannot hold a NaN")
	})
}

func TestAValueIsMigratedInOneDeployment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, before.Grains())
		ctx := variable.WithLevel(t.Context(), variable.All)
		require.NoError(t, spendOld(ctx, c, "taxi", oldTaxi))
		phone := c.Device("bob")
		require.NoError(t, phone.Hold(t.Context(), before.Expenses.At(phone, "rome"), before.Draft.On(phone), before.Proposals.On(phone),
			before.History.On(phone), before.Agenda.On(phone)))
		phone.Disconnect()
		require.NoError(t, before.Expenses.At(phone, "rome").Set(t.Context(), "taxi", before.Expense{Payer: "bob", Cents: 300, Among: "cy"}))

		c.Upgrade(0, after.Grains())
		require.Equal(t, inEach(taxi), spent(ctx, c.Silo(0), "taxi"))
		for path, want := range map[string]string{
			"expenses/rome": `[{"key":"taxi","value":` + taxiJSON + `}]`, "draft": taxiJSON, "proposals": "[" + taxiJSON + "]", "history": "[" + taxiJSON + "]",
		} {
			require.Equal(t, want, shown(t, c.Silo(0), "/variables/"+path))
		}
		require.Equal(t, oldTaxiJSON, shown(t, c.Silo(1), "/variables/draft"))
		require.NoError(t, errors.Join(spend(ctx, c.Silo(0), "dinner", dinner())...))
		require.Equal(t, inEach(oldDinner), spentOld(ctx, c.Silo(1), "dinner"))
		status, answer := ask(c.Silo(0), "/variables/expenses/oslo", `{"put":[{"key":"dinner","value":`+dinnerJSON+`}]}`)
		require.Equal(t, http.StatusNoContent, status, answer)
		require.Equal(t, map[string]before.Expense{"dinner": oldDinner}, maps.Collect(must(before.Expenses.At(c, "oslo").All(ctx))))

		c.Upgrade(1, after.Grains())
		c.Upgrade(2, after.Grains())
		require.Contains(t, list(dataflow.On(c.Silo(2), after.Rows).All(t.Context())), after.Row{Trip: "rome", ID: "taxi", Expense: taxi})
		c.Advance(time.Hour)
		phone.Connect()
		require.NoError(t, phone.Flush(t.Context()))
		require.NoError(t, phone.CatchUp(t.Context()))
		require.Equal(t, inEach(oldDinner), spentOld(t.Context(), phone, "dinner"))
		edited := after.Expense{Payer: "bob", Cents: 300, Participants: []string{"cy"}}
		require.Equal(t, edited, spent(ctx, c.Silo(2), "taxi")[0], "no rewriting has beaten the edit that waited")
		phone.Upgrade(after.Grains())
		require.Equal(t, inEach(dinner()), spent(t.Context(), phone, "dinner"))

		for i := range 3 {
			c.Upgrade(i, before.Grains())
		}
		require.Equal(t, inEach(oldDinner), spentOld(ctx, c, "dinner"))
		c.Upgrade(1, after.Grains())
		require.Equal(t, inEach(dinner()), spent(ctx, c.Silo(1), "dinner"), "a rollback loses nothing")
	})
}

func TestRulesPutOffAValueOfALaterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Grains: before.Grains(), Rules: []rules.Rule{
			rules.Read(before.Expenses, rules.SignedIn), rules.Put(before.Expenses, rules.SignedIn), rules.Admin(rules.ByPort),
		}})
		ctx := t.Context()
		phone := c.DeviceWith("ada", edge.Config{Grains: after.Shared()})
		expenses := after.Expenses.At(phone, "rome")
		require.NoError(t, phone.Hold(ctx, expenses))
		require.NoError(t, errors.Join(expenses.Set(ctx, "dinner", dinner()), expenses.Set(ctx, "taxi", taxi)))

		time.Sleep(10 * time.Second)
		require.Equal(t, 2, phone.Status().Pending)
		require.NotEmpty(t, phone.Status().Waits)

		shares := func(_ context.Context, r rules.Request[string], e flow.Entry[string, after.Expense]) (bool, error) {
			return slices.Contains(e.Value.Participants, "cy"), nil
		}
		c.UpgradeWith(graintest.Config{Grains: after.Grains(), Rules: []rules.Rule{
			rules.Read(after.Expenses, rules.SignedIn), rules.Put(after.Expenses, rules.SignedIn, shares), rules.Admin(rules.ByPort),
		}}, 0)
		time.Sleep(time.Minute)
		require.Len(t, phone.Refused(), 1)
		require.Equal(t, map[string]after.Expense{"dinner": dinner()}, maps.Collect(must(after.Expenses.At(c.Silo(0), "rome").All(ctx))))
	})
}

func TestAdministratorsSeeAndCorrectMigratedValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, before.Grains())
		ctx := t.Context()
		sure := variable.WithLevel(ctx, variable.All)
		require.NoError(t, spendOld(sure, c, "taxi", oldTaxi))
		require.NoError(t, before.Expenses.At(c, "oslo").Set(sure, "riddle", before.Expense{Among: "?"}))
		phone := c.Device("bob")
		require.NoError(t, phone.Hold(ctx, before.Expenses.At(phone, "rome")))
		phone.Disconnect()
		require.NoError(t, before.Expenses.At(phone, "rome").Set(ctx, "taxi", before.Expense{Payer: "bob", Cents: 300, Among: "cy"}))
		for i := range 3 {
			c.Upgrade(i, after.Grains())
		}
		operator := c.Operator()
		d := must(operator.Data(ctx))
		r := get(t, d, "expenses", "rome")
		require.Equal(t, `[{"key":"taxi","value":`+taxiJSON+`}]`, string(r.Value))
		require.Equal(t, "["+taxiJSON+"]", string(get(t, d, "history", "").Value))
		require.Contains(t, get(t, d, "expenses", "oslo").Problem, "unknown participants")

		r.Value = []byte(`[{"key":"taxi","value":` + taxiJSON + `}, {"key":"dinner","value":{"payer":"ada"}}]`)
		_, err := d.Put(ctx, r, cluster.PutOptions{})
		require.ErrorContains(t, err, "lacks value.cents")
		r.Value = []byte(`[{"key":"taxi","value":` + taxiJSON + `}, {"key":"dinner","value":` + dinnerJSON + `}]`)
		result := must(d.Put(ctx, r, cluster.PutOptions{}))
		require.Equal(t, cluster.PutResult{Outcome: cluster.Replaced, Tag: get(t, d, "expenses", "rome").Tag}, result)
		_, err = d.Put(ctx, r, cluster.PutOptions{})
		require.ErrorIs(t, err, cluster.ErrChanged)
		phone.Connect()
		require.NoError(t, errors.Join(phone.Flush(ctx), phone.CatchUp(ctx)))
		require.Equal(t, map[string]before.Expense{"dinner": oldDinner, "taxi": {Payer: "bob", Cents: 300, Among: "cy"}},
			maps.Collect(must(before.Expenses.At(phone, "rome").All(ctx))), "the put has left the other key to the edit that waited")

		time.Sleep(time.Second)
		require.Regexp(t, `^\[{"trip":"rome","id":"dinner".*},{"trip":"rome","id":"taxi"`, string(get(t, d, "by-day", "rome").Value))
		require.Equal(t, "[600]", string(get(t, d, "owed", `{"trip":"rome","user":"cy"}`).Value))

		dir := t.TempDir()
		must(operator.Backup(ctx, dir, cluster.BackupOptions{}))
		b := must(cluster.OpenBackup(dir))
		var old cluster.Record
		for r, err := range b.Records("draft") {
			old = must(r, err)
		}
		require.Equal(t, oldTaxiJSON, string(old.Value))
		require.Contains(t, old.Problem, "version 1")
		for r, err := range d.Converted(ctx, b, "draft") {
			require.Equal(t, get(t, d, "draft", ""), must(r, err))
		}

		proposals := cluster.Record{Kind: "proposals", Version: 1, Value: []byte(`[{"payer":"ada","cents":1,"among":"a b"}]`)}
		_, err = d.Check(old)
		require.ErrorContains(t, err, "the record is incomplete")
		old.Problem = ""
		_, err = d.Check(cluster.Record{Kind: "proposals", Value: []byte("[" + taxiJSON + "," + dinnerJSON + "]")})
		require.ErrorContains(t, err, "exactly one value")
		results := must(d.Import(ctx, []cluster.Record{old, proposals}, cluster.PutOptions{Overwrite: true}))
		require.Equal(t, []cluster.PutOutcome{cluster.Unchanged, cluster.Replaced}, []cluster.PutOutcome{results[0].Outcome, results[1].Outcome})
		require.Equal(t, []after.Expense{{Payer: "ada", Cents: 1, Participants: []string{"a", "b"}}}, must(after.Proposals.On(c.Silo(1)).Values(sure)))
	})
}

func TestAMeshCarriesRecordsBetweenBuilds(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	open := func(config mesh.Config) *mesh.Node {
		config.Name = "trips"
		config.Dir = t.TempDir()
		config.Listen = "127.0.0.1:0"
		config.Logger = slog.New(slog.DiscardHandler)
		n := must(mesh.Open(ctx, config))
		t.Cleanup(func() { require.NoError(t, n.Close()) })

		return n
	}

	older := open(mesh.Config{Grains: before.Shared()})
	require.NoError(t, before.Expenses.At(older, "rome").Set(ctx, "taxi", oldTaxi))
	newer := open(mesh.Config{Grains: after.Shared(), Join: older.Addr()})
	require.NoError(t, newer.Sync(ctx))
	require.NoError(t, after.Expenses.At(newer, "rome").Set(ctx, "dinner", dinner()))
	require.Equal(t, map[string]int64{"ada": 400, "bob": 400, "cy": 300}, owed(ctx, newer))

	for change, err := range before.Expenses.At(older, "rome").Watch(ctx, nil) {
		if slices.Contains(must(change, err).Added, flow.Entry[string, before.Expense]{Key: "dinner", Value: oldDinner}) {
			break
		}
	}
}
