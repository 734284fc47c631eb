package pebblefs

import (
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// These are the steps with which pebble begins a new log. It panics if one returns an error.
func TestPebbleSeesNoFailureWhileItReplacesALog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fails  errorfs.OpKind
		purges int32
	}{
		"the removal during a purge":  {errorfs.OpRemove, 1},
		"the creation during a purge": {errorfs.OpCreate, 1},
		"the renaming":                {errorfs.OpReuseForWrite, 0},
		"the size":                    {errorfs.OpFileStat, 0},
	} {
		t.Run(name, func(t *testing.T) {
			broken := false
			on := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if broken && op.Kind == c.fails {
					return errorfs.ErrInjected
				}
				return nil
			}))
			require.NoError(t, on.MkdirAll("db", 0o700))

			files, err := Open(on, "db", func(error) {})
			require.NoError(t, err)
			old, err := files.Create("db/000001.log", vfs.WriteCategoryUnspecified)
			require.NoError(t, err)

			broken = true
			files.purges.Store(c.purges)
			_, err = old.Stat()
			require.NoError(t, err)
			_, err = files.ReuseForWrite("db/000001.log", "db/000002.log", vfs.WriteCategoryUnspecified)
			require.NoError(t, err)
			require.ErrorIs(t, files.Err(), errorfs.ErrInjected, "the owner must learn of the failure")
		})
	}
}

// Opening flushes the old log, which starts background work. That work panics if pebble.Open then returns an error.
func TestPebbleSeesNoFailureAtTheEndOfOpening(t *testing.T) {
	t.Parallel()
	for name, fails := range map[string]errorfs.OpKind{"renaming": errorfs.OpRename, "listing": errorfs.OpList} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			db, err := pebble.Open("db", &pebble.Options{FS: mem})
			require.NoError(t, err)
			require.NoError(t, db.Set([]byte("key"), []byte("value"), pebble.Sync))
			require.NoError(t, db.Close())

			var flushed atomic.Bool
			files, err := Open(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpCreate && isTable(op.Path) {
					flushed.Store(true)
				}
				if flushed.Load() && op.Kind == fails {
					return errorfs.ErrInjected
				}
				return nil
			})), "db", func(error) {})
			require.NoError(t, err)
			db, err = pebble.Open("db", &pebble.Options{FS: files})
			require.NoError(t, err)
			require.ErrorIs(t, files.Err(), errorfs.ErrInjected, "the owner must learn of the failure")
			require.NoError(t, db.Close())

			db, err = pebble.Open("db", &pebble.Options{FS: mem})
			require.NoError(t, err)
			value, closer, err := db.Get([]byte("key"))
			require.NoError(t, err)
			require.Equal(t, "value", string(value))
			require.NoError(t, closer.Close())
			require.NoError(t, db.Close())
		})
	}
}

// Pebble writes its first manifest again if a crash has interrupted the creation of the database.
func TestAFileThatIsWrittenAnewIsNotTakenForDamaged(t *testing.T) {
	t.Parallel()

	const manifest = "db/MANIFEST-000001"
	mem := vfs.NewCrashableMem()
	require.NoError(t, disk.MakeDir(mem, "db"))

	for _, syncs := range []bool{true, false} {
		files, err := Open(mem, "db", func(error) {})
		require.NoError(t, err)
		f, err := files.Create(manifest, vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = f.Write([]byte("a record"))
		require.NoError(t, err)

		if syncs {
			require.NoError(t, f.Sync())
		}

		require.NoError(t, disk.SyncDir(mem, "db"))
		mem = mem.CrashClone(vfs.CrashCloneCfg{})
	}

	_, err := Open(mem, "db", func(error) {})
	require.NoError(t, err)
}
