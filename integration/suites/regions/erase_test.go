package regions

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
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// These texts have no repetitions, so a compressed table has them as they are.
const erasedKey, erasedText, keptText = "Kq7Zx2Vw9Jb4Ym", "Hd5Fp8Lc3Gt6Rn1Ws", "Ue0Ti-Ao+Bk=Mz!Xv"

// inDirectory gives each silo a real one.
func inDirectory(t *testing.T) func(*silo.Config) {
	return func(c *silo.Config) {
		c.DataDir = t.TempDir()
		c.Memory = nil
	}
}

func (r *region) erase(kind, key string) (cluster.Erasure, error) {
	return must(r.operator.Data(r.w.ctx)).Erase(r.w.ctx, []cluster.EraseKey{{Kind: kind, Key: key}}, cluster.EraseOptions{})
}

// filesWith searches the directories of the region's silos, and a new backup.
func (r *region) filesWith(text string) (found []string) {
	dirs := []string{r.w.t.TempDir()}
	must(r.operator.Backup(r.w.ctx, dirs[0], cluster.BackupOptions{}))

	for _, c := range r.configs {
		dirs = append(dirs, c.DataDir)
	}

	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // files come and go
			if b, _ := os.ReadFile(path); bytes.Contains(b, []byte(text)) {
				found = append(found, path)
			}
			return nil
		})
	}

	return found
}

func (r *region) erasuresDue() (regions []string) {
	for _, l := range r.status().Region.Links {
		if l.ErasureDue {
			regions = append(regions, l.Region)
		}
	}

	return regions
}

// One region is cut off, and writes the variable meanwhile. The log for it has more deltas than one deletion takes out.
func TestAnErasureReachesTheFilesOfAllRegions(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, inDirectory(t))
		us := w.start("us", 3, inDirectory(t))
		asia := w.start("asia", 1, inDirectory(t))
		must(GetAuthor(eu, "ada").Comment(w.ctx, erasedKey, erasedText))
		must(GetAuthor(eu, "ada").Comment(w.ctx, "kept", keptText))
		w.awaitTotal(2, us, asia)
		must(eu.erase("comments", "never written")) // which moves the data into tables and snapshots everywhere
		w.cut("eu", "asia")
		w.cut("us", "asia")
		for range 300 {
			require.NoError(t, Comments.At(eu, erasedKey).Add(w.ctx, erasedText))
		}
		require.NoError(t, Comments.At(asia, erasedKey).Add(w.ctx, erasedText+" meanwhile"))
		time.Sleep(time.Second)
		require.NotEmpty(t, us.filesWith(erasedKey))

		done, err := eu.erase("comments", erasedKey)
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.ErrorContains(t, err, "region asia has not confirmed")
		require.Equal(t, &cluster.RegionErasure{Global: true, Linked: []string{"asia", "us"}, Unconfirmed: []string{"asia"}}, done.Regions)
		require.Equal(t, []string{"asia"}, eu.erasuresDue())
		require.Empty(t, us.filesWith(erasedText))
		require.NotEmpty(t, asia.filesWith(erasedText))

		w.heal()
		w.eventually("all have confirmed", func() bool { return len(eu.erasuresDue())+len(us.erasuresDue())+len(asia.erasuresDue()) == 0 })
		for _, r := range []*region{eu, us, asia} {
			require.Empty(t, r.filesWith(erasedKey), r.name)
			require.Empty(t, r.filesWith(erasedText), r.name)
			require.NotEmpty(t, r.filesWith(keptText), r.name)
			require.ErrorIs(t, Comments.At(r, "never written").Add(w.ctx, "again"), variable.ErrDeleted)
		}
	})
}

func TestARegionConfirmsOnlyWithAllItsSilos(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3)
		eu.comment("wine", 1)
		us.comment("us", 1)
		w.awaitTotal(2, eu, us)
		down := (us.leader() + 1) % 3
		us.kill(down)
		done, err := eu.erase("comments", "wine0")
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.Equal(t, []string{"us"}, done.Regions.Unconfirmed)
		us.awaitWarning("an erasure of another region is not carried out")

		done = must(eu.erase("Author", "ada"))
		require.Equal(t, &cluster.RegionErasure{Linked: []string{"us"}}, done.Regions)
		require.NoError(t, us.startSilo(down))
		w.eventually("us has confirmed", func() bool { return len(eu.erasuresDue()) == 0 })
		require.Equal(t, 2, must(GetAuthor(us, "ada").Comment(w.ctx, "us0", "again")), "the grain of the other region is untouched")
	})
}

// A silo answers siloctl status before it has begun to follow its ledger.
func TestAnErasureStaysDueWhileTheRegionRestarts(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1, onDisk), w.start("us", 1)
		eu.comment("wine", 1)
		w.awaitTotal(1, eu, us)
		us.kill(0)

		_, err := eu.erase("comments", "wine0")
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.Equal(t, []cluster.LinkReport{{Region: "us", ErasureDue: true}}, erasuresOf(eu.status()))

		eu.kill(0)
		started := make(chan error, 1)
		go func() { started <- eu.startSilo(0) }()

		var seen []cluster.LinkReport
		for len(started) == 0 {
			status, err := eu.operator.Inspect(w.ctx, cluster.Inspection{})
			if err == nil {
				seen = append(seen, erasuresOf(status)...)
			}
			time.Sleep(5 * time.Millisecond)
		}
		require.NoError(t, <-started)

		require.NotContains(t, seen, cluster.LinkReport{Region: "us"})
		require.NotEmpty(t, seen)
	})
}

func TestWithoutALeaderNoErasureSeemsComplete(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 1)
		eu.comment("wine", 1)
		w.awaitTotal(1, eu, us)
		require.Equal(t, []cluster.LinkReport{{Region: "us"}}, erasuresOf(eu.status()))

		leader := eu.leader()
		eu.kill(leader)
		eu.kill((leader + 1) % 3)
		require.Equal(t, []cluster.LinkReport{{Region: "us", ErasureDue: true, ErasureUnknown: true}}, erasuresOf(eu.status()))
	})
}

// erasuresOf returns what the links of a report say of erasures.
func erasuresOf(status *cluster.Report) (links []cluster.LinkReport) {
	if status.Region == nil {
		return nil
	}

	for _, l := range status.Region.Links {
		links = append(links, cluster.LinkReport{Region: l.Region, ErasureDue: l.ErasureDue, ErasureUnknown: l.ErasureUnknown})
	}

	return links
}

func TestAnErasureSucceedsAfterAWriteWithAnID(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		for _, r := range []*region{eu, us} {
			require.NoError(t, Total.On(r).AddOnce(w.ctx, new(variable.Once), 1))
		}

		_, err := eu.erase("comments", "wine")
		require.NoError(t, err)
	})
}

// A run of the process hangs, so the process cannot retire.
func TestARegionConfirmsOnlyWhenItsProcessesHaveRetired(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		noted := variable.Set[string]("noted")
		released := make(chan struct{})
		release := sync.OnceFunc(func() { close(released) })
		defer release()

		notes := dataflow.ForEach("note-wines", Comments, func(ctx context.Context, turn *dataflow.Turn, wine string) error {
			hangs, err := Comments.At(turn, wine).Contains(ctx, "hang")
			if hangs {
				<-released
			}
			return errors.Join(err, noted.On(turn).Assign(ctx, slices.Values([]string{"a wine"})))
		})

		eu := w.start("eu", 1)
		us := w.start("us", 3, inDirectory(t), func(c *silo.Config) { c.Grains = append(c.Grains, notes.Kind(), variable.SetKind(noted, codecString)) })
		require.NoError(t, Comments.At(eu, erasedKey).Add(w.ctx, erasedText))
		w.eventually("the process has run", func() bool { return must(noted.On(us.silos[0]).Contains(w.ctx, "a wine")) })
		require.NoError(t, Comments.At(eu, erasedKey).Add(w.ctx, "hang"))
		time.Sleep(time.Second)

		done, err := eu.erase("comments", erasedKey)
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.Equal(t, []string{"us"}, done.Regions.Unconfirmed)

		us.awaitWarning("an erasure of another region is not carried out")
		release()
		w.eventually("us has confirmed", func() bool { return len(eu.erasuresDue()) == 0 })
		require.Empty(t, us.filesWith(erasedKey))
		require.Empty(t, us.filesWith(erasedText))
		require.Empty(t, sorted(noted.On(us.silos[0]).All(w.ctx)))
	})
}

// The record of a move has the key and the deltas. The copy is a local variable, so it is erased in its own region.
func TestAnErasureLeavesNothingOfAMoveInAnotherRegion(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		move := dataflow.MoveEach("copy-comments", Comments, Copies, func(_, _ string) string { return "a comment" })
		eu := w.start("eu", 1)
		us := w.start("us", 3, inDirectory(t), func(c *silo.Config) { c.Grains = append(c.Grains, move.Kind()) })
		require.NoError(t, Comments.At(eu, erasedKey).Add(w.ctx, erasedText))
		w.eventually("the move has run", func() bool { return must(Copies.At(us.silos[0], erasedKey).Contains(w.ctx, "a comment")) })
		must(eu.erase("comments", "never written")) // which moves the data into tables and snapshots everywhere
		require.NotEmpty(t, us.filesWith(erasedText))

		must(eu.erase("comments", erasedKey))
		require.Empty(t, us.filesWith(erasedText))
		must(us.erase("copies", erasedKey))
		require.Empty(t, us.filesWith(erasedKey))
	})
}

// Each write of the other key is long enough to make the store rewrite that variable.
func TestARegionConfirmsWhileItsFamilyIsWritten(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1, inDirectory(t))
		must(GetAuthor(eu, "ada").Comment(w.ctx, erasedKey, erasedText))
		w.awaitTotal(1, us)
		ctx, stop := context.WithCancel(w.ctx)
		var writing sync.WaitGroup
		writing.Go(func() {
			long := strings.Repeat("x", 5<<10)
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				_ = Comments.At(us.silos[0], "busy").Change(ctx, []string{long}, nil) // the last one is cancelled
			}
		})

		_, err := eu.erase("comments", erasedKey)
		stop()
		writing.Wait()
		require.NoError(t, err)
		require.Empty(t, us.filesWith(erasedKey))
		require.Empty(t, us.filesWith(erasedText))
	})
}

func TestAnErasureRemovesTheBytesOfADroppedFamily(t *testing.T) {
	simulated(t, "eu", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, inDirectory(t))
		must(GetAuthor(eu, "ada").Comment(w.ctx, erasedKey, erasedText))
		must(eu.erase("comments", "never written")) // which moves the data into tables
		eu.stop(0)
		require.NoError(t, eu.restart(0, without("comments")))
		require.NoError(t, eu.operator.DropGlobal(w.ctx, "comments"))

		time.Sleep(5 * time.Second)
		require.NotEmpty(t, eu.filesWith(erasedText))
		must(eu.erase("Author", "ada"))
		require.Empty(t, eu.filesWith(erasedKey))
		require.Empty(t, eu.filesWith(erasedText))
	})
}

func TestARegionThatCannotConfirmReplacesNoFiles(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		us := w.start("us", 1, inDirectory(t), func(c *silo.Config) { c.Logger = slog.New(slog.NewTextHandler(w, nil)) })
		former := us.configs[0].DataDir + ".removed-" // as a silo keeps it when it rejoins
		require.NoError(t, os.Mkdir(former, 0o700))
		_, err := eu.erase("comments", "wine")
		require.ErrorContains(t, err, "region us has not confirmed")
		require.NotContains(t, w.logged(), "replaces its files")
		require.NoError(t, os.Remove(former))

		w.eventually("us has confirmed", func() bool { return len(eu.erasuresDue()) == 0 })
		require.Contains(t, w.logged(), "replaces its files")
	})
}

// The request is that of a siloctl from before regions, which fails if anything remains.
func TestAnEarlierCommandDoesNotReportSuccess(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		eu.comment("wine", 1)
		node := must(actor.Start(actor.Config{Addr: "operator:2", Network: eu.network.Messages, Logger: eu.configs[0].Logger}))
		defer node.Stop(w.ctx)

		sweep := `{"erase": {"step": "sweep", "grains": [{"kind": "comments", "key": "d2luZTA="}]}}`
		reply := must(node.Request(w.ctx, eu.silos[0].Addr(), link.ServiceRecords, []byte(sweep)))
		require.Contains(t, string(reply), `"remains":["other regions have not confirmed`)
	})
}
