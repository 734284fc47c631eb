package filestorage

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
)

func (s *site) backUp(dir string, o cluster.BackupOptions) backup.Stored {
	s.Helper()
	b, err := s.operator.Backup(s.Context(), dir, o)
	require.NoError(s, err)
	return *b.Stored
}

// restore bootstraps a cluster from a backup.
func restore(t *testing.T, dir string, config silo.Config) *site {
	s := prepare(t, 1, config)
	_, err := cluster.RestoreBackup(dir, s.configs[0].DataDir)
	require.NoError(t, err)
	require.NoError(t, s.start())
	return s
}

func TestAChainOfBackupsHasEachFileOnce(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		all := t.TempDir()
		large := string(noise(700 << 10))
		c, sunday, monday := s.silos[0], filepath.Join(all, "sunday"), filepath.Join(all, "monday")
		plain, err := s.operator.Backup(t.Context(), t.TempDir(), cluster.BackupOptions{})
		require.NoError(t, err)
		require.Equal(t, 1, plain.Format, "earlier releases read a backup without files")

		kept := put(t, c, "kept", "kept bytes")
		put(t, c, "replaced", "old bytes")
		put(t, c, "empty", "")
		require.Equal(t, backup.Stored{Count: 3, Bytes: 19, New: 19}, s.backUp(sunday, cluster.BackupOptions{}))
		put(t, c, "replaced", large)
		require.Equal(t, backup.Stored{Count: 3, Bytes: 700<<10 + 10, New: 700 << 10}, s.backUp(monday, cluster.BackupOptions{Base: sunday}))
		require.Equal(t, []string{filepath.Join(sunday, "files", kept.Tag)}, holding(t, all, "kept bytes"))

		// A restore is also the way from a directory to a bucket.
		b := newBucket(t)
		for _, config := range []silo.Config{{}, {Files: b, Ledgers: 2}} {
			restored := restore(t, monday, config)
			r := restored.silos[0]
			requirePhoto(t, r, "kept", "kept bytes")
			requirePhoto(t, r, "replaced", large)
			require.Equal(t, used(t, c, "ada"), used(t, r, "ada"))
			put(t, r, "replaced", "newest bytes")
			require.EqualValues(t, 3, restored.backUp(t.TempDir(), cluster.BackupOptions{}).Count)
		}
		require.Len(t, holding(t, b.dir, "kept bytes"), 1)

		path := filepath.Join(sunday, "files", kept.Tag)
		require.NoError(t, os.WriteFile(path, []byte("kept byteS"), 0o600))
		_, err = cluster.VerifyBackup(monday)
		require.ErrorIs(t, err, cluster.ErrBackupBase)
		_, err = cluster.RestoreBackup(sunday, t.TempDir())
		require.ErrorAs(t, err, new(*backup.Damaged))
		require.NoError(t, os.Remove(path))
		_, err = cluster.VerifyBackup(sunday)
		require.ErrorContains(t, err, "missing")
	})
}

func TestAStartRemovesTheRestOfARestore(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		s.kill(0)
		pending := backup.Pending(s.configs[0].DataDir)
		require.NoError(t, os.MkdirAll(filepath.Join(pending, "files"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(pending, "files", "copy"), []byte("a portrait"), 0o600))
		require.NoError(t, s.start())
		require.NoDirExists(t, pending)
	})
}

func TestARestoredClusterHasItsOwnCopy(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newBucket(t)
		dir := t.TempDir()
		s := start(t, 3, silo.Config{Files: b, Ledgers: 2})
		var first files.Info
		for i := range 20 {
			first = put(t, s.silos[0], fmt.Sprint(i), fmt.Sprintf("bytes of %d.", i))
		}

		// The backup has captured the records, and has yet to read this file.
		deleting := sync.OnceFunc(func() {
			assert.NoError(t, Photos.At(s.silos[1], "19").Delete(t.Context()))
			time.Sleep(swept)
		})
		b.getting.Store(new(func(name string) {
			if strings.HasSuffix(name, first.Tag) {
				deleting()
			}
		}))
		require.EqualValues(t, 20, s.backUp(dir, cluster.BackupOptions{}).Count)
		s.pass(2 * swept)
		require.Empty(t, holding(t, b.dir, "bytes of 19."))

		restored := restore(t, dir, silo.Config{Files: b}).silos[0]
		requirePhoto(t, restored, "19", "bytes of 19.")
		require.Len(t, holding(t, b.dir, "bytes of 1."), 2)
		require.NoError(t, Photos.At(restored, "1").Delete(t.Context()))
		require.NoError(t, Photos.At(s.silos[0], "2").Delete(t.Context()))
		time.Sleep(time.Second)
		requirePhoto(t, s.silos[2], "1", "bytes of 1.")
		requirePhoto(t, restored, "2", "bytes of 2.")
	})
}

func TestABackupSavesWhatExistsAndNamesLostFiles(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		dir := t.TempDir()
		put(t, s.silos[0], "kept", "kept bytes")
		lost := put(t, s.silos[0], "lost", "lost bytes")
		require.NoError(t, os.Remove(holding(t, s.configs[0].DataDir, "lost bytes")[0]))
		rest := t.TempDir()
		_, err := s.operator.Backup(t.Context(), rest, cluster.BackupOptions{})
		require.ErrorIs(t, err, cluster.ErrLostFile)
		require.ErrorContains(t, err, `key "lost" of files:photos`)

		saved, err := cluster.VerifyBackup(rest)
		require.NoError(t, err)
		require.Equal(t, &backup.Stored{Count: 1, Bytes: 10, New: 10, Lost: []string{lost.Tag}}, saved.Stored)
		require.Equal(t, backup.Stored{LeftOut: true}, s.backUp(t.TempDir(), cluster.BackupOptions{WithoutFiles: true}))

		// A build without the stores, as after a rollback, still backs their files up.
		s.kill(0)
		s.configs[0].Grains = slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return k.Files() != nil })
		require.NoError(t, s.start())
		require.Equal(t, backup.Stored{Count: 1, Bytes: 10, New: 10, Lost: []string{lost.Tag}}, s.backUp(dir, cluster.BackupOptions{Partial: true}))

		restored := restore(t, dir, silo.Config{}).silos[0]
		requirePhoto(t, restored, "kept", "kept bytes")
		_, err = read(t, Photos.At(restored, "lost"))
		require.ErrorIs(t, err, files.ErrDamaged)
	})
}

func TestABuildWithoutTheStoreProtectsItsFiles(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		put(t, s.silos[0], "k", "a portrait")
		s.kill(0)
		s.configs[0].Grains = slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return k.Files() != nil })
		require.NoError(t, s.start())
		second := s.configs[0]
		second.Advertise = "b:7000"
		second.DataDir = t.TempDir()
		_, err := silo.Start(t.Context(), second)
		require.ErrorContains(t, err, "keeps its files to itself")

		s.kill(0)
		s.configs[0].Files = newBucket(t)
		require.NoError(t, s.start())
		_, err = s.operator.Backup(t.Context(), t.TempDir(), cluster.BackupOptions{Partial: true})
		require.ErrorContains(t, err, "files are elsewhere")
	})
}

// backupSteps returns a function that sends single steps of a backup to the first silo.
func (s *site) backupSteps() func(link.BackupRequest) *link.BackupReply {
	node, err := actor.Start(actor.Config{Network: s.configs[0].Network.Messages, Addr: "steps:1", Logger: s.configs[0].Logger})
	require.NoError(s, err)
	s.Cleanup(func() { _ = node.Stop(context.Background()) })

	return func(r link.BackupRequest) *link.BackupReply {
		answer, err := node.Request(s.Context(), "a:7000", link.ServiceBackup, r.Append(nil))
		require.NoError(s, err)
		reply, err := link.DecodeBackupReply(answer)
		require.NoError(s, err)
		return reply
	}
}

func TestEachPullOfAFileCanBeRepeated(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		want := string(noise(300 << 10))
		file := put(t, s.silos[0], "k", want)
		ask := s.backupSteps()
		held := ask(link.BackupRequest{Op: link.BackupHold, Backup: 1})
		ask(link.BackupRequest{Op: link.BackupCapture, Backup: 1, Position: held.Position, KnowsFiles: true})
		ask(link.BackupRequest{Op: link.BackupGoOn, Backup: 1})
		defer ask(link.BackupRequest{Op: link.BackupEnd, Backup: 1})

		got := ""
		pull := link.BackupRequest{Op: link.BackupFile, Backup: 1, File: file.Tag}
		for end := false; !end; {
			pull.Seq++
			ask(pull) // this answer is lost
			reply := ask(pull)
			require.Equal(t, link.AdminOK, reply.Status, reply.Detail)

			got = got + string(reply.Data)
			end = reply.End
		}

		require.True(t, got == want, "the bytes differ")
	})
}

func TestAnEarlierSiloctlTakesNoBackupWithoutTheFiles(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		put(t, s.silos[0], "k", "bytes")
		ask := s.backupSteps()
		held := ask(link.BackupRequest{Op: link.BackupHold, Backup: 1})
		require.Contains(t, ask(link.BackupRequest{Op: link.BackupCapture, Backup: 1, Position: held.Position}).Detail, "a siloctl of the silos' build")

		ask(link.BackupRequest{Op: link.BackupEnd, Backup: 1})
	})
}

func TestAnErasureTakesAllBytesThatAKeyHasHad(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newBucket(t)
		s := start(t, 3, silo.Config{Files: b})
		ctx := t.Context()
		erase := func() (cluster.Erasure, error) {
			return s.data().Erase(ctx, []cluster.EraseKey{{Kind: "photos", Key: "key of ada"}}, cluster.EraseOptions{})
		}
		put(t, s.silos[0], "key of bob", "bytes of bob")
		put(t, s.silos[0], "key of ada", "old bytes of ada")
		r, err := Photos.At(s.silos[1], "key of ada").Open(ctx)
		require.NoError(t, err)
		info := put(t, s.silos[0], "key of ada", "new bytes of ada")

		shown := 0
		for record, err := range s.data().Get(ctx, "photos", "key of ada") {
			require.NoError(t, err)
			require.Empty(t, record.Problem)
			require.Regexp(t, `^{"name":"`+info.Tag+
				`","size":"?16"?,"sum":"\w{32}","type":"application/octet-stream","owner":"ada","time":"2000-.*","counted":true}$`, string(record.Value))
			_, err = s.data().Put(ctx, record, cluster.PutOptions{})
			require.ErrorContains(t, err, "upload the file instead")
			shown++
		}
		require.Equal(t, 1, shown)

		_, err = erase()
		require.ErrorContains(t, err, "still uses its bytes")
		require.NoError(t, r.Close())
		require.Len(t, holding(t, b.dir, "old bytes of ada"), 1)
		require.NotEmpty(t, holding(t, s.configs[0].DataDir, "key of ada"))
		done, err := erase()
		require.NoError(t, err)
		require.True(t, done.Erased)
		require.Empty(t, holding(t, b.dir, "of ada"))
		for _, c := range s.configs {
			require.Empty(t, holding(t, c.DataDir, "key of ada"))
		}
		require.EqualValues(t, 4096, used(t, s.silos[2], "ada"))
		requirePhoto(t, s.silos[2], "key of bob", "bytes of bob")

		b.versions.Store(true)
		put(t, s.silos[0], "key of ada", "bytes of ada")
		done, err = erase()
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.ErrorContains(t, err, "keeps versions")
		require.Equal(t, []int{1}, done.Deleted)
	})
}
