package operators

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// database is a provider whose next save of an order can go wrong, and whose data can be replaced.
type database struct {
	data   atomic.Pointer[state.Memory]
	next   atomic.Pointer[func(ctx context.Context, save func())]
	lists  atomic.Int64
	spoilt atomic.Bool // order 2 cannot be loaded
}

func (d *database) Ping(context.Context) error { return nil }

func (d *database) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	if d.spoilt.Load() && by.Grain == wire.NewID("flows.Order", "2") {
		return nil, errors.New("the row is damaged")
	}
	return d.data.Load().Load(ctx, by, fields)
}

func (d *database) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if by.Grain.Kind() == "flows.Order" {
		if fault := d.next.Swap(nil); fault != nil {
			(*fault)(ctx, func() { _, _ = d.data.Load().Save(ctx, by, f, r) })
			return "", errors.New("the connection broke")
		}
	}

	return d.data.Load().Save(ctx, by, f, r)
}

func (d *database) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	d.lists.Add(1)
	return d.data.Load().List(ctx, kind)
}

func newDatabase() *database {
	d := &database{}
	d.data.Store(&state.Memory{})
	return d
}

// requireNorth checks the stored pages and those in memory.
func requireNorth(t *testing.T, c variable.Place, want ...int64) {
	t.Helper()
	time.Sleep(3 * time.Second)
	require.Equal(t, want, north(t, c, latest))
	require.Equal(t, want, north(t, c, newest))
}

func backUp(t *testing.T, c *graintest.Cluster) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "backup")
	_, err := c.Operator().Backup(t.Context(), dir, cluster.BackupOptions{})
	require.NoError(t, err)
	return dir
}

// restored starts a cluster of one silo from a backup.
func restored(t *testing.T, backup string, ledgers int, states state.Provider) *silo.Silo {
	t.Helper()

	dir := t.TempDir()
	_, err := cluster.RestoreBackup(backup, dir)
	require.NoError(t, err)
	s, err := silo.Start(t.Context(), silo.Config{
		Grains: Grains(), DataDir: dir, Ledgers: ledgers, States: states, Network: silo.NewNetwork(), Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Stop(context.Background())) })

	return s
}

func TestIndexOfAProviderAfterSavesThatBreak(t *testing.T) {
	withLedgers(t, func(t *testing.T, ledgers int) {
		db := newDatabase()
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: ledgers, Grains: Grains(), States: db})
		place(t, c, "north", 1, 2, 3)
		requireNorth(t, c, 3, 2, 1)
		lists := db.lists.Load()

		db.next.Store(new(func(context.Context, func()) {}))
		require.Error(t, GetOrder(c, 1).Clear(t.Context()))
		db.next.Store(new(func(_ context.Context, save func()) { save() }))
		require.Error(t, GetOrder(c, 2).Clear(t.Context()))
		requireNorth(t, c, 3, 1)

		// The silo dies between the save and its copy. Nobody calls the grain again.
		saved := make(chan struct{})
		db.next.Store(new(func(ctx context.Context, save func()) {
			save()
			close(saved)
			<-ctx.Done()
		}))
		go func() {
			_ = GetOrder(c, 4).Set(t.Context(), Details{Shop: "north", Open: true, Placed: time.UnixMicro(4)})
		}()
		<-saved
		requireNorth(t, c, 3, 1)
		owner, _ := c.View().Owner(wire.NewID("flows.Order", "4"))
		dead := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() == owner.Addr })
		c.Kill(dead)
		c.Settle()
		time.Sleep(10 * time.Second)
		requireNorth(t, c, 4, 3, 1)
		c.Restart(dead)
		c.Settle()
		requireNorth(t, c, 4, 3, 1)
		require.Equal(t, lists, db.lists.Load(), "no start and no move of a slot lists the provider")

		db.data.Store(&state.Memory{}) // its stamp shows that
		time.Sleep(25 * time.Second)
		requireNorth(t, c)

		// The provider goes on after a backup, so the copies in that are old.
		place(t, c, "north", 5, 6)
		backup := backUp(t, c)
		require.NoError(t, GetOrder(c, 5).Clear(t.Context()))
		place(t, c, "north", 7)
		for i := range 3 {
			c.Kill(i)
		}
		s := restored(t, backup, 3-ledgers, db)
		require.Equal(t, []int64{7, 6}, north(t, s, latest), "the first page waits for the backfill")
		require.Equal(t, []int64{7, 6}, north(t, s, newest))
		place(t, s, "north", 8)
		requireNorth(t, s, 8, 7, 6)
	})
}

func TestIndexOfAProviderAfterABuildWithoutIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), States: newDatabase()})
		var want []int64
		for key := range int64(12) {
			place(t, c, "north", key)
			want = slices.Insert(want, 0, key+100)
		}

		require.Len(t, north(t, c, latest), 12)
		c.Upgrade(0, without("flows.Order.details", "open", "newest", "latest"))

		for key := range int64(12) {
			require.NoError(t, GetOrder(c, key).Clear(t.Context()))
			place(t, c, "north", key+100)
		}

		time.Sleep(2 * time.Second)
		for _, g := range []*dataflow.Group[string, OrderDetailsRow]{dataflow.In(c, latest, "north"), dataflow.In(c, newest, "north")} {
			soon, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			_, err := g.Page(soon, "", 1)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded, "a page would have old rows")
		}

		c.Upgrade(0, Grains())
		require.Equal(t, want, north(t, c, latest))
		requireNorth(t, c, want...)
	})
}

func TestIndexOfStatesThatMoveAndAreErased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		from := &state.Memory{}
		old := state.Record{Value: codecDetails.Append(nil, Details{Shop: "north", Open: true, Placed: time.UnixMicro(1)})}
		_, err := from.Save(t.Context(), state.Owner{Grain: wire.NewID("flows.Order", "1")}, state.Field{Number: 1}, old)
		require.NoError(t, err)
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), States: state.Move(from, newDatabase())})
		place(t, c, "north", 2, 3)
		requireNorth(t, c, 3, 2, 1)
		data, err := c.Operator().Data(t.Context())
		require.NoError(t, err)

		for record, err := range data.Get(t.Context(), "Order", "2") {
			require.NoError(t, err)
			require.Equal(t, "details", record.State, "operators see no copies")
		}

		done, err := data.Erase(t.Context(), []cluster.EraseKey{{Kind: "Order", Key: "2"}}, cluster.EraseOptions{})
		require.ErrorContains(t, err, "deleted at their provider")
		require.Len(t, done.Silos, 3, "no ledger has a record of it")

		requireNorth(t, c, 3, 1)
	})
}

func TestCopiesGoWithTheirIndex(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Grains: Grains(), States: newDatabase()})
		backedUp := func() bool {
			files, _ := filepath.Glob(filepath.Join(backUp(t, c), "*"))
			return slices.ContainsFunc(files, func(file string) bool {
				b, _ := os.ReadFile(file)
				return bytes.Contains(b, []byte("ring twice"))
			})
		}

		place(t, c, "north", 1)
		require.True(t, backedUp())
		c.Upgrade(0, without("flows.Order.details", "open", "newest", "latest"))
		time.Sleep(70 * time.Second)
		require.False(t, backedUp())
	})
}

func TestAGrainHoldsUpOnlyItsOwnRow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := newDatabase()
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), States: db})
		place(t, c, "north", 1)
		requireNorth(t, c, 1)
		hanging, release := context.WithCancel(t.Context())
		defer release()

		db.next.Store(new(func(context.Context, func()) { <-hanging.Done() }))
		go func() { _ = GetOrder(c, 1).Clear(t.Context()) }()
		time.Sleep(15 * time.Second)

		other := &state.Memory{} // it lacks the stamp, so a round begins
		for _, key := range []int64{2, 3} {
			r := state.Record{Value: codecDetails.Append(nil, Details{Shop: "north", Open: true, Placed: time.UnixMicro(key)})}
			_, err := other.Save(t.Context(), state.Owner{Grain: wire.NewID("flows.Order", fmt.Sprint(key))}, state.Field{Number: 1}, r)
			require.NoError(t, err)
		}

		db.spoilt.Store(true)
		db.data.Store(other)

		warnings := func() string {
			report, err := c.Operator().Inspect(t.Context(), cluster.Inspection{})
			require.NoError(t, err)
			return fmt.Sprint(report.Troubles)
		}

		time.Sleep(time.Minute)
		requireNorth(t, c, 3, 1)
		require.Contains(t, warnings(), "that row may be old or missing")

		db.spoilt.Store(false)
		time.Sleep(15 * time.Second)
		requireNorth(t, c, 3, 2, 1)
		require.Regexp(t, "that row may be old or missing.*flows.Order/1", warnings())

		release()
		time.Sleep(5 * time.Second)
		requireNorth(t, c, 3, 2)
		require.NotContains(t, warnings(), "that row may be old or missing")
	})
}
