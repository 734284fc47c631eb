package natsserver_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Each file is taken away in turn. The server then names it, or has all events.
func TestAMissingFileIsNoticed(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a := c.join(t, "a")
	a.config.MaxBytes = 120_000 // so its files are small
	c.start(t, a)

	var want []string
	for _, letter := range "abcd" {
		want = append(want, strings.Repeat(string(letter), 20<<10))
		_, err := a.log.Append(t.Context(), "s", wire.Event{Key: "k", Data: []byte(want[len(want)-1])})
		require.NoError(t, err)
	}

	a.stop(t)
	var files []string
	require.NoError(t, filepath.WalkDir(a.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files = append(files, path)
		}
		return err
	}))

	blocks := 0
	aside := filepath.Join(t.TempDir(), "aside")
	for _, path := range files {
		require.NoError(t, os.Rename(path, aside))
		c.start(t, a)
		name := filepath.Base(path)
		if strings.HasSuffix(name, ".blk") {
			blocks++
		} else if !strings.HasPrefix(name, "meta.") {
			a.reads(t, want...)
			a.stop(t)
			continue
		}

		a.failsWith(t, 50*time.Millisecond, name)
		a.stop(t)
		require.NoError(t, os.Rename(aside, path))
	}

	require.GreaterOrEqual(t, blocks, 3)

	// An earlier release has run meanwhile, and has removed a file whose events had expired.
	blk, err := filepath.Glob(filepath.Join(a.dir, "1", "jetstream", "*", "streams", "*", "msgs", "*.blk"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(blk[0]))
	require.NoError(t, os.Chtimes(blk[1], time.Time{}, time.Now().Add(time.Second)))
	c.start(t, a)
	a.publish(t, "more")
}

// blocks returns the files of a stream's messages.
func blocks(dir, stream string) []string {
	all, _ := filepath.Glob(filepath.Join(dir, "1", "jetstream", "$G", "streams", stream, "msgs", "*.blk"))
	return all
}

// crash returns the directory that an idle silo would leave, once it has listed the files of a stream.
func (s *silo) crash(t *testing.T, stream string) (dir string) {
	t.Helper()
	require.Eventually(t, func() bool {
		list, _ := os.ReadFile(filepath.Join(s.dir, "1.files"))
		all := blocks(s.dir, stream)
		dir = t.TempDir()
		return bytes.Contains(list, []byte(stream+"/msgs/"+filepath.Base(all[len(all)-1]))) && os.CopyFS(dir, os.DirFS(s.dir)) == nil
	}, time.Minute, 100*time.Millisecond)

	return dir
}

// After a crash each file of events is taken away in turn. It is put back. If the disk has lost it permanently, it is named.
func TestAMissingFileIsNoticedAfterACrash(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a := c.join(t, "a")
	a.config.MaxBytes = 120_000
	c.start(t, a)

	var want []string
	for _, letter := range "abcd" {
		want = append(want, strings.Repeat(string(letter), 20<<10))
		_, err := a.log.Append(t.Context(), "s", wire.Event{Key: "k", Data: []byte(want[len(want)-1])})
		require.NoError(t, err)
	}

	crashed := a.crash(t, "streams_s")
	a.stop(t)
	require.NoDirExists(t, filepath.Join(a.dir, "1.links"))
	require.GreaterOrEqual(t, len(blocks(crashed, "streams_s")), 3)

	for i := range blocks(crashed, "streams_s") {
		for _, forGood := range []bool{false, true} {
			a.dir = t.TempDir()
			require.NoError(t, os.CopyFS(a.dir, os.DirFS(crashed)))
			file := blocks(a.dir, "streams_s")[i]
			require.NoError(t, os.Remove(file))
			if forGood {
				require.NoError(t, os.Remove(filepath.Join(a.dir, "1.links", "streams_s."+filepath.Base(file))))
			}

			c.start(t, a)
			if forGood {
				a.failsWith(t, 50*time.Millisecond, file)
			} else {
				a.reads(t, want...)
			}

			a.stop(t)
		}
	}
}

// NATS removes a file whose states were all saved again, and the silo crashes before its list says so.
func TestAFileThatNATSHasRemovedIsNoLoss(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a := c.join(t, "a")
	c.start(t, a)
	by := state.Owner{Grain: statetest.ID("large"), Token: 1}
	field := state.Field{Number: 1, Name: "n"}
	var last state.Record
	save := func() {
		require.NotEqual(t, 100, len(last.Value)%1000, "NATS keeps its first file")
		var err error
		last.Value = make([]byte, max(len(last.Value), 500_000)+1)
		last.Version, err = a.server.States().Save(t.Context(), by, field, last)
		require.NoError(t, err)
	}

	save()
	first := blocks(a.dir, "KV_grains")[0]
	pinned := state.Owner{Grain: statetest.ID("small"), Token: 1}
	for len(blocks(a.dir, "KV_grains")) == 1 && blocks(a.dir, "KV_grains")[0] == first { // the small state keeps it
		_, _ = a.server.States().Save(t.Context(), pinned, field, state.Record{Value: []byte("old")}) // only the first succeeds
		save()
	}

	earlier := a.crash(t, "KV_grains")
	small, err := a.server.States().Load(t.Context(), pinned, []state.Field{field})
	require.NoError(t, err)
	_, err = a.server.States().Save(t.Context(), pinned, field, state.Record{Version: small[0].Version, Value: []byte("new")})
	require.NoError(t, err)
	_, err = a.server.States().Save(t.Context(), state.Owner{Grain: statetest.ID("third"), Token: 1}, field, state.Record{Value: []byte("x")})
	require.NoError(t, err, "a first save writes the record of the slot again")
	require.NoFileExists(t, first)

	a.stop(t)
	require.NoError(t, os.CopyFS(filepath.Join(a.dir, "1.links"), os.DirFS(filepath.Join(earlier, "1.links"))))
	require.NoError(t, os.Rename(filepath.Join(earlier, "1.files"), filepath.Join(a.dir, "1.files")))

	c.start(t, a)
	for owner, want := range map[state.Owner][]byte{by: last.Value, pinned: []byte("new")} {
		all, err := a.server.States().Load(t.Context(), owner, []state.Field{field})
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, all[0].Value))
	}
}
