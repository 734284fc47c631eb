package silo_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
)

// The builds of these tests have the same code. They differ in what their schemas say.

// described returns the theatre with a schema. Motto is the type of that variable, and purse those of a purse's state.
func described(motto string, back uint32, purse ...string) []grains.Kind {
	return wire.WithSchema(&wire.Schema{Kinds: []wire.KindSchema{
		{Name: "motto", Is: wire.IsVariable, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{motto}}}},
		{
			Name:  "theatre.Purse",
			Is:    wire.IsGrain,
			Key:   "string",
			Parts: []wire.PartSchema{{Is: wire.IsTxnState, Number: 1, Name: "money", Types: purse, Back: back}},
		},
	}}, theatre.Grains())
}

func firstBuild() []grains.Kind     { return described("string", 0, "int32") }
func widerBuild() []grains.Kind     { return described("string", 0, "int64") }
func retypedBuild() []grains.Kind   { return described("uint64", 0, "int32") }
func twoWayBuild() []grains.Kind    { return described("string", 1, "int32", "string") }
func oneWayBuild() []grains.Kind    { return described("string", 0, "int32", "string") }
func convertedBuild() []grains.Kind { return described("string", 0, "", "string") }

func lacking(build []grains.Kind, kinds ...string) []grains.Kind {
	return slices.DeleteFunc(build, func(k grains.Kind) bool { return slices.Contains(kinds, k.Name()) })
}

// upgradeCluster is a cluster under simulated time whose silos are started with one build after another.
type upgradeCluster struct {
	t      *testing.T
	config silo.Config // of each silo
	root   string      // of the data directories; "" keeps the data in memory

	mu     sync.Mutex
	memory map[int]*silo.Memory
	up     map[int]*silo.Silo
	logged bytes.Buffer // warnings
}

// onUpgradeCluster runs a test on a cluster that the first silos will bootstrap.
func onUpgradeCluster(t *testing.T, initialMembers int, test func(*testing.T, *upgradeCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newUpgradeCluster(t, initialMembers)) })
}

func newUpgradeCluster(t *testing.T, initialMembers int) *upgradeCluster {
	e := &upgradeCluster{t: t, memory: map[int]*silo.Memory{}, up: map[int]*silo.Silo{}}
	var addrs []string
	for i := range initialMembers {
		addrs = append(addrs, fleetAddr(i))
	}

	e.config = silo.Config{
		Network: silo.NewNetwork(),
		Join:    strings.Join(addrs, ","),
		Logger:  slog.New(slog.NewTextHandler(e, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	t.Cleanup(e.stopAll)

	return e
}

func (e *upgradeCluster) Write(b []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.logged.Write(b)
}

// warnings returns the lines that were logged since the last call and have some words.
func (e *upgradeCluster) warnings(words string) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.logged.Reset()
	return slices.DeleteFunc(strings.Split(e.logged.String(), "\n"), func(line string) bool { return !strings.Contains(line, words) })
}

func (e *upgradeCluster) dir(i int) string {
	return filepath.Join(e.root, strings.TrimSuffix(fleetAddr(i), ":1"))
}

func (e *upgradeCluster) try(i int, build []grains.Kind) error {
	c := e.config
	c.Advertise = fleetAddr(i)
	c.Grains = build

	e.mu.Lock()
	if e.memory[i] == nil {
		e.memory[i] = silo.NewMemory()
	}
	c.Memory = e.memory[i]
	if e.root != "" {
		c.DataDir = e.dir(i)
		c.Memory = nil
	}
	e.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	s, err := silo.Start(ctx, c)
	if err == nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.up[i] = s
	}

	return err
}

// start starts silos at once, and lets the cluster settle.
func (e *upgradeCluster) start(build func() []grains.Kind, which ...int) {
	e.t.Helper()
	errs := make([]error, len(which))
	var starts sync.WaitGroup
	for n, i := range which {
		starts.Go(func() { errs[n] = e.try(i, build()) })
	}

	starts.Wait()
	require.NoError(e.t, errors.Join(errs...))
	time.Sleep(3 * time.Second)
}

func (e *upgradeCluster) stop(which ...int) {
	var stops sync.WaitGroup
	for _, i := range which {
		s := e.up[i]
		delete(e.up, i)

		stops.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
			defer cancel()
			_ = s.Stop(ctx) // of a silo that was killed, too
		})
	}

	stops.Wait()
}

func (e *upgradeCluster) stopAll() {
	var all []int
	for i := range e.up {
		all = append(all, i)
	}
	e.stop(all...)
}

func (e *upgradeCluster) upgrade(build func() []grains.Kind, which ...int) {
	e.t.Helper()
	for _, i := range which {
		e.stop(i)
		e.start(build, i)
	}
}

// refused requires that a silo does not start, because of one kind.
func (e *upgradeCluster) refused(i int, build []grains.Kind, kind string, words ...string) {
	e.t.Helper()
	err := e.try(i, build)
	wrong, is := errors.AsType[*silo.WrongBuild](err)
	require.True(e.t, is, "%v", err)
	require.Equal(e.t, []string{kind}, wrong.Kinds)

	for _, w := range words {
		require.ErrorContains(e.t, err, w)
	}
}

// files returns the contents of a silo's directory by name, without some files.
func (e *upgradeCluster) files(i int, without ...string) map[string]string {
	all := map[string]string{}
	require.NoError(e.t, fs.WalkDir(os.DirFS(e.dir(i)), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || slices.Contains(without, name) {
			return err
		}

		b, err := os.ReadFile(filepath.Join(e.dir(i), name))
		all[name] = string(b)
		return err
	}))

	return all
}

// runFiles count the incarnations of a store. A silo writes them before it speaks to others.
var runFiles = []string{"incarnation", "runs.json"}

func (e *upgradeCluster) operate(do func(*cluster.Operator)) {
	var addrs []string
	for _, s := range e.up {
		addrs = append(addrs, s.Addr())
	}

	o, err := cluster.Operate(e.t.Context(), cluster.Config{
		Silos: strings.Join(addrs, ","), Listen: "operator:1", Network: e.config.Network.Messages, Logger: slog.New(slog.DiscardHandler),
	}, "")
	require.NoError(e.t, err)
	defer func() { assert.NoError(e.t, o.Close()) }()

	time.Sleep(time.Millisecond) // each cluster.Operator has a later incarnation
	do(o)
}

func (e *upgradeCluster) report() (r *cluster.Report) {
	e.operate(func(o *cluster.Operator) {
		var err error
		r, err = o.Inspect(e.t.Context(), cluster.Inspection{Schema: true})
		require.NoError(e.t, err)
	})

	return r
}

func (e *upgradeCluster) kind(name string) cluster.KindReport {
	kinds := e.report().Kinds
	i := slices.IndexFunc(kinds, func(k cluster.KindReport) bool { return k.Name == name })
	require.GreaterOrEqual(e.t, i, 0, name)
	return kinds[i]
}

// restored backs the cluster up, stops it, and returns another whose first silo has the backup.
func (e *upgradeCluster) restored() *upgradeCluster {
	backup := filepath.Join(e.t.TempDir(), "backup")
	e.operate(func(o *cluster.Operator) {
		_, err := o.Backup(e.t.Context(), backup, cluster.BackupOptions{})
		require.NoError(e.t, err)
	})

	e.stopAll()
	root := e.t.TempDir()
	next := newUpgradeCluster(e.t, 1)
	next.root = root
	next.config.Ledgers = e.config.Ledgers
	_, err := cluster.RestoreBackup(backup, next.dir(0))
	require.NoError(e.t, err)

	return next
}

func (e *upgradeCluster) write(i int) {
	require.NoError(e.t, theatre.Motto.On(e.up[i]).Set(e.t.Context(), "play on"))
	require.NoError(e.t, theatre.GetPurse(e.up[i], "ada").Fill(e.t.Context(), theatre.Payment{Coins: 500}))
}

func (e *upgradeCluster) requireWritten(i int) {
	e.t.Helper()
	motto, _, err := theatre.Motto.On(e.up[i]).Value(e.t.Context())
	require.NoError(e.t, err)
	money, err := theatre.GetPurse(e.up[i], "ada").Money(e.t.Context())
	require.NoError(e.t, err)
	require.Equal(e.t, []any{"play on", int64(500)}, []any{motto, money.Coins})
}

var retypedWords = []string{"stored as string", "reads it as uint64", "Go back to the previous build"}

func TestARestartWithOtherTypesChangesNothing(t *testing.T) {
	root := t.TempDir()
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.root = root
		e.start(firstBuild, 0)
		e.write(0)
		e.stop(0)
		before := e.files(0)
		e.refused(0, retypedBuild(), "motto", retypedWords...)
		require.True(t, assert.ObjectsAreEqual(before, e.files(0)))

		// Without the copy, the ledger knows.
		require.NoError(t, os.WriteFile(filepath.Join(e.dir(0), "schemas.json"), []byte("{"), 0o600))
		e.refused(0, retypedBuild(), "motto", retypedWords...)
		e.start(firstBuild, 0)
		e.requireWritten(0)
	})
}

func TestABackupIsNotRestoredWithOtherTypes(t *testing.T) {
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.config.Ledgers = 2
		e.start(firstBuild, 0)
		e.write(0)
		e = e.restored()
		before := e.files(0)
		e.refused(0, retypedBuild(), "motto", retypedWords...)
		require.True(t, assert.ObjectsAreEqual(before, e.files(0)))

		e.start(widerBuild, 0)
		e.requireWritten(0)
		require.Equal(t, 2, e.kind("theatre.Purse").Schemas)
	})
}

func TestANewSiloWithOtherTypesJoinsNothing(t *testing.T) {
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.start(firstBuild, 0)
		e.write(0)
		e.refused(1, retypedBuild(), "motto", retypedWords...)
		r := e.report()
		require.Len(t, r.Silos, 1)
		require.Empty(t, r.Problems)

		e.start(firstBuild, 1)
		e.requireWritten(1)
	})
}

// upgradeWithoutTheFourth gives three initial members a new variable while a fourth silo is away.
func (e *upgradeCluster) upgradeWithoutTheFourth() {
	before := func() []grains.Kind { return lacking(firstBuild(), "motto") }
	e.start(before, 0, 1, 2)
	e.start(before, 3)
	e.stop(3)
	e.upgrade(firstBuild, 0, 1, 2)
}

// A silo is away while the others get a new variable. It comes back with another type for that name.
func TestASiloThatWasAwayLearnsTheSchemasFirst(t *testing.T) {
	root := t.TempDir()
	onUpgradeCluster(t, 3, func(t *testing.T, e *upgradeCluster) {
		e.root = root
		e.upgradeWithoutTheFourth()
		e.write(0)
		before := e.files(3, runFiles...)
		e.refused(3, retypedBuild(), "motto", retypedWords...)
		require.True(t, assert.ObjectsAreEqual(before, e.files(3, runFiles...)))

		e.start(firstBuild, 3)
		e.requireWritten(3)
	})
}

// Nobody answers its question, and the ledger brings changes of the variable. It must not take them in by its own type.
func TestASiloStopsAtTheFirstSchemaThatItMisreads(t *testing.T) {
	onUpgradeCluster(t, 3, func(t *testing.T, e *upgradeCluster) {
		e.upgradeWithoutTheFourth()
		for i := range 3 { // the logs still connect, so it cannot register, and only its replica can tell
			e.config.Network.Messages.Cut(fleetAddr(3), fleetAddr(i))
		}
		e.refused(3, retypedBuild(), "motto", retypedWords...)
	})
}

func TestOfTwoConflictingBuildsThatStartAtOnceOneIsLetIn(t *testing.T) {
	without := func() []grains.Kind { return lacking(firstBuild(), "motto", "theatre.Purse") }
	for name, builds := range map[string][2]func() []grains.Kind{"types": {firstBuild, retypedBuild}, "versions": {firstBuild, oneWayBuild}} {
		t.Run(name, func(t *testing.T) {
			onUpgradeCluster(t, 3, func(t *testing.T, e *upgradeCluster) {
				e.config.Ledgers = 2
				e.start(without, 0, 1, 2)
				var errs [2]error
				var starts sync.WaitGroup
				for i, build := range builds {
					starts.Go(func() { errs[i] = e.try(3+i, build()) })
				}

				starts.Wait()
				require.NotEqual(t, errs[0] == nil, errs[1] == nil, "%v", errs)
				require.ErrorAs(t, errors.Join(errs[:]...), new(*silo.WrongBuild))
			})
		})
	}
}

func TestGoingBackToANarrowerBuildWarns(t *testing.T) {
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.start(firstBuild, 0)
		e.upgrade(widerBuild, 0)
		require.Empty(t, e.warnings("level="))

		e.upgrade(firstBuild, 0)
		require.Len(t, e.warnings("stored as int64, and this build reads it as int32"), 1)
		e.stop(0)
		e.refused(0, described("string", 0, "int16"), "theatre.Purse", "int16")
		e.start(widerBuild, 0)
		require.Equal(t, 2, e.kind("theatre.Purse").Schemas, "starts add nothing")
	})
}

func TestAnOperatorAcceptsOtherTypesByKind(t *testing.T) {
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.start(firstBuild, 0)
		e.stop(0)
		e.config.AcceptSchemas = []string{"theatre.Purse"}
		e.refused(0, retypedBuild(), "motto", "Config.AcceptSchemas")
		e.config.AcceptSchemas = []string{"motto"}
		e.start(retypedBuild, 0)
		require.Len(t, e.warnings("Config.AcceptSchemas"), 1)

		e.config.AcceptSchemas = nil
		e.upgrade(retypedBuild, 0)
		e.stop(0)
		e.refused(0, firstBuild(), "motto")
	})
}

func TestABuildThatLacksKindsOrSchemasWarnsOnce(t *testing.T) {
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.start(firstBuild, 0)
		e.write(0)
		e.upgrade(func() []grains.Kind { return lacking(firstBuild(), "motto", "theatre.Purse") }, 0)
		warned := e.warnings("level=")
		require.Len(t, warned, 1)
		require.Contains(t, warned[0], "does not declare motto, theatre.Purse")

		e.upgrade(theatre.Grains, 0)
		warned = e.warnings("level=")
		require.Len(t, warned, 1)
		require.Contains(t, warned[0], "go generate")
		e.requireWritten(0)
	})
}

func TestAMigrationWithoutAWayBackRequiresThatAllSilosStop(t *testing.T) {
	for name, old := range map[string]func() []grains.Kind{"stopped": firstBuild, "killed, without schemas": theatre.Grains} {
		t.Run(name, func(t *testing.T) {
			onUpgradeCluster(t, 3, func(t *testing.T, e *upgradeCluster) {
				e.start(old, 0, 1, 2)
				e.write(0)
				e.stop(2)
				began := time.Now()
				e.refused(2, oneWayBuild(), "theatre.Purse", "//grain:migrate back", "Stop all silos")
				require.Less(t, time.Since(began), time.Second)

				e.start(twoWayBuild, 2)
				require.Len(t, e.kind("theatre.Purse").Running, 2)
				e.upgrade(old, 2)

				for i := range 3 {
					if name != "stopped" {
						e.config.Network.Kill(fleetAddr(i))
					}
				}

				e.stopAll()
				e.start(oneWayBuild, 0, 1, 2)
				e.requireWritten(1)
				e.stop(2)
				e.refused(2, firstBuild(), "theatre.Purse", "stored in version 2")
			})
		})
	}
}

// Silos with fewer replicas would not write to the others, and readers there would get an old value.
func TestMoreReplicasRequireThatAllSilosStop(t *testing.T) {
	replicas := func(n int) func() []grains.Kind {
		return func() []grains.Kind {
			build := firstBuild()
			build[slices.IndexFunc(build, func(k grains.Kind) bool { return k.Name() == "motto" })].Variable().Replicas = n
			return build
		}
	}

	onUpgradeCluster(t, 3, func(t *testing.T, e *upgradeCluster) {
		e.start(replicas(2), 0, 1, 2)
		e.upgrade(replicas(1), 0, 1, 2)
		e.write(0)
		e.stop(2)
		e.refused(2, replicas(3)(), "motto", "more replicas", "Stop all silos")
		e.start(replicas(1), 2)
		e.stopAll()
		e.start(replicas(3), 0, 1, 2)

		for i := range 3 {
			e.requireWritten(i)
		}
	})
}

func TestAMigrationIsNotRemovedBeforeItsBackfill(t *testing.T) {
	onUpgradeCluster(t, 1, func(t *testing.T, e *upgradeCluster) {
		e.start(firstBuild, 0)
		e.write(0)
		e.stop(0)
		e.refused(0, convertedBuild(), "theatre.Purse", "no migration", "backfill")
	})
}
