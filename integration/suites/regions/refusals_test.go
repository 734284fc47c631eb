package regions

import (
	"context"
	"log/slog"
	"net/http"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// plain is a lattice without a method Effect. It is always empty.
type plain struct{}

func (*plain) Join(*plain) *plain           { return nil }
func (*plain) LessOrEqual(*plain) bool      { return true }
func (*plain) Equal(*plain) bool            { return true }
func (*plain) Clone() *plain                { return &plain{} }
func (*plain) IsEmpty() bool                { return true }
func (*plain) Size() int                    { return 0 }
func (*plain) Hash() uint64                 { return 0 }
func (*plain) Digest() []byte               { return nil }
func (*plain) Since([]byte) (*plain, error) { return nil, nil }
func (*plain) Parts() []*plain              { return nil }
func (*plain) String() string               { return "" }
func (*plain) Append(b []byte) []byte       { return b }

func TestWhatCannotWorkDoesNotStart(t *testing.T) {
	t.Parallel()

	address := func(url string) func(*silo.Config) {
		return func(c *silo.Config) { c.Region.Addresses = map[string]string{"us": url} }
	}
	with := func(k grains.Kind) func(*silo.Config) {
		return func(c *silo.Config) { c.Grains = append(c.Grains, k) }
	}
	act := func(context.Context, grains.Caller, string) error { return nil }
	for text, change := range map[string]func(*silo.Config){
		"Region.Name":                 func(c *silo.Config) { c.Region.Name = "a b" },
		"Give all regions one secret": secrets(),
		"could be guessed":            secrets(secret, "short"),
		"only for loopback":           address("http://us.example/region"),
		"has no URL for us":           address("us.example"),
		"a bounded counter cannot":    with(variable.BoundedCounterKind(variable.BoundedCounter("stock", variable.Global))),
		"a method Effect": with(variable.OfKind(variable.Of[*plain]("plain", variable.Global),
			crdt.CodecOf(func([]byte) (*plain, error) { return nil, nil }))),
		"each region would run":       with(dataflow.TriggerEach("on-comments", Comments, act).Kind()),
		`the global variable "views"`: with(dataflow.Trigger("on-views", Views, func(context.Context, grains.Caller) error { return nil }).Kind()),
	} {
		c := silo.Config{Grains: Grains(), Region: &silo.Region{Name: "eu", Secrets: []string{secret}}, Logger: slog.New(slog.DiscardHandler)}
		change(&c)
		_, err := silo.Start(t.Context(), c)
		require.ErrorAs(t, err, new(*silo.ConfigError), text)
		require.ErrorContains(t, err, text)
	}

	_, err := mesh.Open(t.Context(), mesh.Config{Name: "mesh", Grains: Shared()})
	require.ErrorContains(t, err, "which only silos keep")
}

// No generated code has these rules, so grainc has not seen them.
func TestProcessesDoNotWriteGlobalVariables(t *testing.T) {
	simulated(t, "eu", func(t *testing.T, w *world) {
		refusals := make(chan error, 1)
		rules := []dataflow.Rule{
			dataflow.Process("writes", func(ctx context.Context, turn *dataflow.Turn) error {
				refusals <- Total.On(turn).Add(ctx, 1)
				return nil
			}),
			dataflow.Bind("binds", flow.From(Banned), Tags),
			dataflow.Trigger("acts", Visits, func(ctx context.Context, c grains.Caller) error { return Total.On(c).Add(ctx, 100) }),
		}

		eu := w.start("eu", 1, func(c *silo.Config) {
			for _, r := range rules {
				c.Grains = append(c.Grains, r.Kind())
			}
		})

		require.ErrorIs(t, <-refusals, wire.ErrUnsupported)
		require.NoError(t, Banned.On(eu).Add(w.ctx, "a"))
		require.NoError(t, Visits.On(eu).Add(w.ctx, 1))
		time.Sleep(10 * time.Second)
		require.EqualValues(t, 100, must(Total.On(eu).Value(w.ctx)), "only the trigger of the region's own variable has acted")
		require.Empty(t, sorted(Tags.On(eu).All(w.ctx)))
		require.Contains(t, w.logged(), "each region would run the process")
	})
}

func TestAVariableNeitherBecomesGlobalNorCeasesToBe(t *testing.T) {
	simulated(t, "eu", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))

		redeclared := func(k grains.Kind, accept ...string) func(*silo.Config) {
			return func(c *silo.Config) {
				without(k.Name())(c)
				c.Grains = append(c.Grains, wire.WithSchema(GrainSchema(), []grains.Kind{k})...)
				c.AcceptSchemas = accept
			}
		}

		local := variable.CounterKind(variable.Counter("total"))
		global := variable.CounterKind(variable.Counter("visits", variable.Global))
		require.ErrorContains(t, eu.restart(0, redeclared(local)), "is stored as a global one")
		require.ErrorContains(t, eu.restart(0, redeclared(global)), "is stored for this cluster alone")
		require.ErrorContains(t, eu.restart(0, redeclared(local, "total")), "without variable.Global")
	})
}

// A removal that names dots of another region before they are made would take its next additions away.
func TestAPageCannotNameWritesThatHaveNotArrived(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))
		w.awaitTotal(1, us)
		w.cut("eu", "us")
		require.NoError(t, Cards.On(eu).Mutate(w.ctx, func(c *Card, as *crdt.Minter) (*Card, error) { return &Card{Labels: c.Labels.Add(as, "new")}, nil }))
		removal := &Card{Labels: must(Cards.On(eu).Value(w.ctx)).Labels.Remove("new")}
		require.ErrorContains(t, Cards.On(us.page(0)).Join(w.ctx, removal), "not known here")
	})
}

// The build of the device does not know that the variable is global.
func TestASiloRefusesTheChangeOfADevice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		eu := graintest.StartRegions(t, graintest.Config{Silos: 1, Grains: Grains()}, "eu").Region("eu")
		require.NoError(t, Tags.On(eu).Add(ctx, "eu"))
		tags := variable.Set[string]("tags")
		d := eu.DeviceWith("ada", edge.Config{Grains: []grains.Kind{variable.SetKind(tags, codecString)}})
		require.NoError(t, d.Hold(ctx, tags.On(d)))

		d.Disconnect()
		require.NoError(t, tags.On(d).Add(ctx, "device"))
		d.Connect()
		eu.Advance(5 * time.Second)
		require.Len(t, d.Refused(), 1)
		require.ErrorContains(t, d.Refused()[0], "a device only reads global variables")
		require.Equal(t, []string{"eu"}, sorted(Tags.On(eu).All(ctx)))
	})
}

// runsRegions reports whether a goroutine of this test is in the part of a silo for regions.
func runsRegions() bool {
	stacks := make([]byte, 1<<26)
	all := strings.Split(string(stacks[:runtime.Stack(stacks, true)]), "\n\n")
	bubble := regexp.MustCompile(`synctest bubble \d+\]`).FindString(all[0])

	return slices.ContainsFunc(all, func(s string) bool {
		return strings.Contains(s, bubble) && strings.Contains(s, "cluster/silo/internal/regions.")
	})
}

// The second cluster has a global variable, and shows that the checks find something.
func TestAClusterWithoutRegionsHasNothingOfThem(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		for i, last := range []grains.Kind{variable.CounterKind(variable.Counter("total")), variable.CounterKind(Total)} {
			global := i == 1
			r := w.start(w.names[i], 1, inDirectory(t), func(c *silo.Config) {
				c.Region, c.Grains = nil, wire.WithSchema(GrainSchema(), []grains.Kind{variable.CounterKind(Visits), last})
			})
			s := r.silos[0]
			require.NoError(t, Total.On(s).AddOnce(w.ctx, new(variable.Once), 1))
			require.NoError(t, txn.Atomic(w.ctx, s, func(ctx context.Context) error { return Total.On(s).Add(ctx, 1) }))
			require.Equal(t, global, runsRegions())

			for _, text := range []string{"ledger 8", "martinelli.global-writes"} { // the first begins the snapshot of a region
				require.Equal(t, global, len(r.filesWith(text)) > 0, text)
			}

			answer := r.request(0, http.MethodGet, "/variables/visits", "", sessionHeader, "?")
			require.Equal(t, global, answer.Code != http.StatusOK, answer.Body)
			require.Empty(t, answer.Header().Get(sessionHeader))
		}
	})
}
