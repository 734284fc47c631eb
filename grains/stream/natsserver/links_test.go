package natsserver

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// linked returns a server's directory with two files of events, which are linked and listed.
func linked(t *testing.T) (dir string, blocks []string) {
	dir = filepath.Join(t.TempDir(), "1")
	msgs := filepath.Join(dir, "jetstream", "$G", "streams", "s", "msgs")
	require.NoError(t, os.MkdirAll(msgs, 0o700))

	for _, name := range []string{"1.blk", "2.blk"} {
		blocks = append(blocks, filepath.Join(msgs, name))
		require.NoError(t, os.WriteFile(filepath.Join(msgs, name), []byte(name), 0o600))
	}

	require.NoError(t, linkFiles(dir))
	return dir, blocks
}

// A file expires while the list cannot be written, as on a full disk. Its space is freed, and the next start is not refused.
func TestAListThatCannotBeWrittenHoldsNothing(t *testing.T) {
	t.Parallel()
	s := &supervisor{site: wire.EventSite{Logger: slog.New(slog.DiscardHandler)}}
	for _, end := range []func(dir string){
		func(dir string) { require.Error(t, linkFiles(dir)) }, // and then a crash
		func(dir string) { s.trackFiles(dir)() },
	} {
		dir, blocks := linked(t)
		require.NoError(t, os.Mkdir(listPath(dir)+".new", 0o700))
		require.NoError(t, os.Remove(blocks[0]))
		end(dir)
		require.NoFileExists(t, filepath.Join(linksDir(dir), "s.1.blk"))
		require.NoError(t, s.checkFiles(dir, true))
	}
}

// A server of several lacks its newest file after a crash, or the whole stream.
func TestAFileThatIsNotPutBackIsSetAside(t *testing.T) {
	t.Parallel()
	for _, whole := range []bool{false, true} {
		var log bytes.Buffer
		s := &supervisor{site: wire.EventSite{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		dir, blocks := linked(t)
		lost := blocks[1]
		if whole {
			lost = filepath.Dir(lost)
		}

		require.NoError(t, os.RemoveAll(lost))
		require.NoError(t, s.checkFiles(dir, false))
		require.NoFileExists(t, blocks[1])

		kept, err := filepath.Glob(filepath.Join(dir+".aside-*", "s.2.blk"))
		require.NoError(t, err)
		require.Len(t, kept, 1)

		b, err := os.ReadFile(kept[0])
		require.NoError(t, err)
		require.Equal(t, "2.blk", string(b))
		require.Contains(t, log.String(), filepath.Base(filepath.Dir(kept[0])))
	}
}
