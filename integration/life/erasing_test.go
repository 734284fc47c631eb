package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// person has a key, and a name and a number as values.
type person struct {
	key, name string
	number    int64
}

// The key of ada sorts first, so tables begin with it.
var ada, bob = person{"0-key-of-ada", "Ada Lovelace", 0x1815_1210_1852}, person{"key-of-bob", "Bob Babbage", 0x1791_1226_1871}

func (p person) texts() []string {
	return []string{p.key, p.name, string(binary.AppendVarint(nil, p.number))}
}

func (p person) keys(kinds ...string) (all []cluster.EraseKey) {
	for _, kind := range kinds {
		all = append(all, cluster.EraseKey{Kind: kind, Key: p.key})
	}
	return all
}

// onDisks is a cluster under simulated time. Its directories and its log are below dir.
type onDisks struct {
	*testing.T
	dir      string
	configs  []silo.Config
	silos    []*silo.Silo
	operator *cluster.Operator
}

func startOnDisks(t *testing.T, config silo.Config) *onDisks {
	return startSomeOnDisks(t, config, `Cubby|Locker|Worker|parcels|tidy`)
}

// startSomeOnDisks hosts the kinds whose names match.
func startSomeOnDisks(t *testing.T, config silo.Config, kinds string) *onDisks {
	c := &onDisks{T: t, dir: t.TempDir(), silos: make([]*silo.Silo, 3)}
	log, err := os.Create(filepath.Join(c.dir, "output"))
	require.NoError(t, err)
	used := regexp.MustCompile(kinds)

	if config.Grains == nil {
		config.Grains = shop.Grains()
	}

	config.Grains = slices.DeleteFunc(config.Grains, func(k grains.Kind) bool { return !used.MatchString(k.Name()) })
	config.Authorize = shop.Authorize
	config.Network = silo.NewNetwork()
	config.Join = "a:7000,b:7000,c:7000"
	config.Logger = slog.New(slog.NewTextHandler(log, nil))

	for addr := range strings.SplitSeq(config.Join, ",") {
		config.Advertise = addr
		config.DataDir = filepath.Join(c.dir, "data", addr[:1])
		c.configs = append(c.configs, config)
	}

	c.operator, err = cluster.Operate(t.Context(), cluster.Config{
		Silos:   config.Join,
		Listen:  "operator:1",
		Network: config.Network.Messages,
		Logger:  config.Logger,
	}, "")
	require.NoError(t, err)

	t.Cleanup(func() {
		for i := range c.silos {
			c.kill(i)
		}
		require.NoError(t, errors.Join(c.operator.Close(), log.Close()))
	})

	c.start(0, 1, 2)
	return c
}

func (c *onDisks) start(some ...int) {
	var starting errgroup.Group
	for _, i := range some {
		starting.Go(func() (err error) {
			c.silos[i], err = silo.Start(c.Context(), c.configs[i])
			return err
		})
	}

	require.NoError(c, starting.Wait())
	time.Sleep(5 * time.Second) // the silos share the slots, and note the cluster's format
}

func (c *onDisks) kill(some ...int) {
	dead, cancel := context.WithCancel(context.Background())
	cancel()

	for _, i := range some {
		c.configs[i].Network.Kill(c.configs[i].Advertise)
		if c.silos[i] != nil {
			_ = c.silos[i].Stop(dead)
		}
	}
}

func (c *onDisks) erase(keys []cluster.EraseKey) (cluster.Erasure, error) {
	return c.eraseWith(keys, cluster.EraseOptions{})
}

func (c *onDisks) eraseWith(keys []cluster.EraseKey, o cluster.EraseOptions) (cluster.Erasure, error) {
	data, err := c.operator.Data(c.Context())
	require.NoError(c, err)
	return data.Erase(c.Context(), keys, o)
}

// search returns the files below a directory that have each text.
func (c *onDisks) search(below string, texts ...string) map[string][]string {
	synctest.Wait()
	found := map[string][]string{}
	require.NoError(c, filepath.WalkDir(filepath.Join(c.dir, below), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}

		b, err := os.ReadFile(path)
		if strings.HasSuffix(path, ".sst") {
			b = append(c.unpacked(b), b...)
		}

		for _, text := range texts {
			if bytes.Contains(b, []byte(text)) {
				found[text] = append(found[text], strings.TrimPrefix(path, c.dir))
			}
		}

		return err
	}))

	return found
}

// unpacked returns the keys and values of a table, with its tombstones and the values that they hide.
func (c *onDisks) unpacked(table []byte) (all []byte) {
	r, err := sstable.NewMemReader(table, tableOptions())
	require.NoError(c, err)
	defer r.Close()

	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	require.NoError(c, err)

	for kv := it.First(); kv != nil; kv = it.Next() {
		value, _, err := kv.Value(nil)
		require.NoError(c, err)
		all = append(append(all, kv.K.UserKey...), value...)
	}

	require.NoError(c, it.Close())
	return all
}

func tableOptions() sstable.ReaderOptions {
	var o pebble.Options
	o.EnsureDefaults()
	return o.MakeReaderOptions()
}

func (c *onDisks) searchBackup(name string, texts ...string) map[string][]string {
	_, err := c.operator.Backup(c.Context(), filepath.Join(c.dir, name), cluster.BackupOptions{})
	require.NoError(c, err)
	return c.search(name, texts...)
}

// swap sends one request by HTTP, always with the same idempotency key.
func (c *onDisks) swap(p person) string {
	request := httptest.NewRequestWithContext(c.Context(), "POST",
		"/grains/shop.Cubby/"+p.key+"/Swap", strings.NewReader(fmt.Sprintf(`{"round":%d}`, p.number)))
	request.Header.Set("Idempotency-Key", p.key)
	response := httptest.NewRecorder()
	who := func(*http.Request) (string, error) { return partner, nil }
	c.silos[0].API(who, silo.APIConfig{Serve: []string{"shop.Cubby"}}).ServeHTTP(response, request)

	return response.Body.String()
}

// enrol stores a person in each way that can be erased.
func (c *onDisks) enrol(p person) {
	ctx := c.Context()
	s := c.silos[0]
	worker := shop.GetWorker(s, p.key)
	require.NoError(c, errors.Join(
		shop.GetCubby(s, p.key).Fill(ctx, p.number), shop.GetLocker(s, p.key).Put(ctx, p.number), shop.Tidy.At(s, p.key).Start(ctx, shop.Chore{Key: p.name}),
		worker.Plan(ctx, shop.Job{Fault: shop.Fails}), worker.Call(ctx, p.number),
		shop.SetWorkerTick(ctx, worker, grains.Each(time.Second).Retry(9, time.Hour))))

	time.Sleep(5 * time.Second) // the call becomes a dead letter, and the tick fails
	require.NoError(c, worker.Plan(ctx, shop.Job{Fault: p.name}))
	require.Contains(c, c.swap(p), fmt.Sprint(p.number))
}

func (c *onDisks) requireStored(p person, number int64) {
	rounds, err := shop.GetCubby(c.silos[1], p.key).Rounds(c.Context())
	require.NoError(c, err)
	require.Equal(c, []int64{number, number, number}, rounds)

	rounds, err = shop.GetLocker(c.silos[1], p.key).Rounds(c.Context())
	require.NoError(c, err)
	require.Equal(c, number != 0, len(rounds) == 1)

	_, err = shop.Tidy.At(c.silos[1], p.key).Status(c.Context())
	require.Equal(c, number == 0, errors.Is(err, txn.ErrNoRun))
	page, err := c.silos[1].DeadLetters(c.Context(), cluster.DeadLetterQuery{Key: p.key})
	require.NoError(c, err)
	require.Equal(c, number != 0, page.Total == 1)
}

func TestNoFileHasWhatWasErased(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]silo.Config{"states in memory": {}, "states in tables of three ledgers": {StateCache: 4000, Ledgers: 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startOnDisks(t, config)
				keys := ada.keys("Cubby", "Locker", "Worker", "tidy")
				c.enrol(bob)
				c.enrol(ada)
				require.Len(t, c.search("data", ada.texts()...), 3)
				require.Len(t, c.searchBackup("before", ada.texts()...), 3)

				c.kill(2)
				time.Sleep(8 * time.Second)
				done, err := c.eraseWith(keys, cluster.EraseOptions{DropCalls: true})
				require.ErrorIs(t, err, cluster.ErrNotErased)
				require.ErrorContains(t, err, "silo c:7000")
				require.Equal(t, cluster.Erasure{Deleted: []int{5, 1, 2, 2}, Letters: 1, Silos: []string{"a:7000", "b:7000"}, Remains: done.Remains}, done)
				require.Empty(t, c.search("data/a", ada.texts()...))
				require.Len(t, c.search("data/c", ada.texts()...), 3)
				c.requireStored(ada, 0)

				c.start(2)
				done, err = c.erase(keys)
				require.NoError(t, err)
				require.True(t, done.Erased)
				require.Empty(t, c.search("data", ada.texts()...))
				require.Empty(t, c.searchBackup("after", ada.texts()...))
				require.Len(t, c.search("after", bob.texts()...), 3)
				require.Regexp(t, `"an administrator erases".* step=delete kinds=\[shop.Cubby\] keys=1 from=operator:1 principal=`, source(t, c.dir+"/output"))
				require.NotRegexp(t, "erases.*"+ada.key, source(t, c.dir+"/output"))

				c.kill(0, 1, 2)
				c.start(0, 1, 2)
				require.Empty(t, c.search("data", ada.texts()...))
				require.Contains(t, c.swap(ada), "an administrator has erased its answer")
				require.Contains(t, c.swap(bob), fmt.Sprint(bob.number))
				c.requireStored(ada, 0)
				c.requireStored(bob, bob.number)
				require.Empty(t, c.searchBackup("called again", ada.texts()...), "the locker has its old slot")
			})
		})
	}
}

func TestAnErasureReachesReplicasThatHaveMovedAway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnDisks(t, silo.Config{Ledgers: 4})
		var keys []cluster.EraseKey
		for i := range 24 { // some in each ledger
			keys = append(keys, cluster.EraseKey{Kind: "Cubby", Key: fmt.Sprint(ada.key, i)})
			_, err := shop.GetCubby(c.silos[0], keys[i].Key).Swap(t.Context(), ada.number)
			require.NoError(t, err)
		}

		c.configs, c.silos = append(c.configs, c.configs[0]), append(c.silos, nil)
		c.configs[3].Advertise, c.configs[3].DataDir = "d:7000", filepath.Join(c.dir, "data", "d")
		c.start(3)
		removed := func() []string {
			time.Sleep(5 * time.Second)
			return c.search("data", `"removed": true`)[`"removed": true`]
		}

		before := removed()
		require.NotEmpty(t, before)

		_, err := c.erase(keys)
		require.NoError(t, err)
		require.Empty(t, c.search("data", ada.texts()...))

		for began := time.Now(); !slices.Equal(before, removed()); {
			require.Less(t, time.Since(began), 2*time.Minute, "the visits end")
		}

		// Another erasure visits the same ledgers before the last silo of each attempt.
		data, err := c.operator.Data(t.Context())
		require.NoError(t, err)
		overlaps := 0
		_, err = data.Erase(t.Context(), keys[:1], cluster.EraseOptions{Progress: func(step string) {
			if step == "silo d:7000 replaces its files" {
				overlaps++
				time.Sleep(5 * time.Second)
				_, err := c.erase(keys[1:2])
				require.NoError(t, err)
			}
		}})
		require.NoError(t, err)
		require.Equal(t, 1, overlaps, "concurrent erasures must not make each other start over")
	})
}

func TestAnErasureSaysWhatItCannotDo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := simulate(t, first, graintest.Config{Silos: 3, Seed: 1})
		ctx := t.Context()
		cubby := shop.GetCubby(s, ada.key)
		data, err := s.Data(ctx)
		require.NoError(t, errors.Join(err, cubby.Fill(ctx, 7), shop.GetLocker(s, ada.key).Put(ctx, 7),
			shop.Buy.At(s, ada.key).Start(ctx, shop.Purchase{Key: "k", Round: 1})))
		for kind, why := range map[string]string{"buy": "the run is unfinished", "Cuby": "siloctl list"} {
			_, err := data.Erase(ctx, ada.keys("Cubby", kind), cluster.EraseOptions{})
			require.ErrorContains(t, err, why)
		}
		_, err = data.Erase(ctx, append(ada.keys("Cubby"), cluster.EraseKey{Kind: "chart"}), cluster.EraseOptions{})
		require.ErrorContains(t, err, "a variable without keys")
		rounds, err := cubby.Rounds(ctx)
		require.NoError(t, err)
		require.Equal(t, []int64{7, 7, 7}, rounds)

		_, err = data.Erase(ctx, ada.keys("Locker"), cluster.EraseOptions{})
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.ErrorContains(t, err, "deleted at their provider")
		rounds, err = shop.GetLocker(s, ada.key).Rounds(ctx)
		require.NoError(t, err)
		require.Empty(t, rounds)

		_, err = data.Erase(ctx, ada.keys("Cubby"), cluster.EraseOptions{Progress: func(step string) {
			if strings.HasPrefix(step, "dropping") {
				require.NoError(t, cubby.Fill(ctx, 8))
			}
		}})
		require.ErrorContains(t, err, "has stored something since")
	})
}

func TestAnErasureThatFailsLeavesNoPartOfAJournal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &failing{Provider: &state.Memory{}}
		c := graintest.StartWith(t, graintest.Config{
			Grains: first.grains(), States: state.ByKind(map[string]state.Provider{"": state.Ledger, "shop.Cubby": p}),
			Labels: []map[string]string{shop.Labels},
		})

		data, err := c.Operator().Data(t.Context())
		require.NoError(t, err)
		p.stores.Store(true)

		for save := range int64(5) { // the mark, three segments, and the end of the mark
			cubby := shop.GetCubby(c, ada.key)
			require.NoError(t, cubby.Fill(t.Context(), 1))
			p.in.Store(1 + save)
			once, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			_, err = data.Erase(once, ada.keys("Cubby"), cluster.EraseOptions{})
			cancel()
			require.ErrorContains(t, err, shop.ErrShut.Error())

			events, err := cubby.Enter(t.Context(), 0, false)
			require.NoError(t, err)
			require.Zero(t, events, "save %d", save)
		}
	})
}
