package regions

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// These texts have no repetitions, so a compressed table has them as they are.
const erasedKey, erasedText, keptText = "Kq7Zx2Vw9Jb4Ym", "Hd5Fp8Lc3Gt6Rn1Ws", "Ue0Ti-Ao+Bk=Mz!Xv"

// inDirectory gives each silo a real one.
func inDirectory(t *testing.T) func(*silo.Config) {
	return func(c *silo.Config) { c.DataDir, c.Memory = t.TempDir(), nil }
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
		eu, us, asia := w.start("eu", 1, inDirectory(t)), w.start("us", 3, inDirectory(t)), w.start("asia", 1, inDirectory(t))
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
		us.awaitTrouble("an erasure of another region is not carried out")

		done = must(eu.erase("Author", "ada"))
		require.Equal(t, &cluster.RegionErasure{Linked: []string{"us"}}, done.Regions)
		require.NoError(t, us.startSilo(down))
		w.eventually("us has confirmed", func() bool { return len(eu.erasuresDue()) == 0 })
		require.Equal(t, 2, must(GetAuthor(us, "ada").Comment(w.ctx, "us0", "again")), "the grain of the other region is untouched")
	})
}
