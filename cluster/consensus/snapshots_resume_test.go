package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

const tablesOfTest = 6

// tabled is a journal with files. The first differs in each checkpoint.
type tabled struct {
	*journal
	on disk.FS
}

func tableOf(n, entries int) []byte {
	if n > 0 {
		return bytes.Repeat([]byte{byte(n)}, 256<<10)
	}
	return make([]byte, entries)
}

func (tabled) Checkpoints() bool { return true }

func (f tabled) Checkpoint() (Checkpoint, error) {
	c, err := f.Snapshot()
	return tabledCapture{c, f.on, len(f.all())}, err
}

func (f tabled) RestoreCheckpoint(r io.Reader, on disk.FS, dir string) error {
	err := f.Restore(r)
	for n := range tablesOfTest {
		if b, _ := disk.Read(on, fmt.Sprintf("%s/%d.sst", dir, n), 1<<20); !bytes.Equal(b, tableOf(n, len(f.all()))) {
			return fmt.Errorf("table %d differs", n)
		}
	}

	return err
}

type tabledCapture struct {
	Capture
	on      disk.FS
	entries int
}

func (c tabledCapture) MoveFiles(dir string) error {
	err := disk.MakeDir(c.on, dir)
	for n := range tablesOfTest {
		err = errors.Join(err, disk.Replace(c.on, fmt.Sprintf("%s/%d.sst", dir, n), tableOf(n, c.entries)))
	}
	return err
}

// receiving tells of each table that is about to be received.
type receiving struct {
	disk.FS
	tell func(name string)
}

func (r receiving) Create(name string, category vfs.DiskWriteCategory) (disk.File, error) {
	if strings.HasSuffix(name, ".sst") {
		r.tell(path.Base(name))
	}
	return r.FS.Create(name, category)
}

// The leader has a later snapshot when the replica is back.
func TestABrokenTransferResumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c *trio
		var mu sync.Mutex
		received := map[string]int{}
		disks := map[string]disk.FS{}
		c = newTrio(t, 3, func(cfg *Config) {
			addr := cfg.Self.Addr
			again := disks[addr] != nil // initial members may get a snapshot too
			if !again {
				disks[addr] = disk.NewMemory()
			}

			cfg.Store = nil
			cfg.Dir = "log"
			cfg.TrailingLogs = 1
			cfg.Segment = 64 << 10
			cfg.FSM = tabled{cfg.FSM.(*journal), disks[addr]}

			cfg.FS = receiving{disks[addr], func(name string) {
				if !again {
					return
				}

				mu.Lock()
				defer mu.Unlock()

				received[name]++
				if name == "3.sst" && received[name] == 1 {
					c.net.Isolate(addr)
				}
			}}
		})

		time.Sleep(2 * minCatchUpTime) // no log is kept for such a transfer any more
		leader := c.leader()
		late := (leader + 1) % 3

		advance := func() {
			for range 4 {
				_, err := c.groups[leader].Propose(t.Context(), []byte("entry"))
				require.NoError(t, err)
				synctest.Wait()
				_ = c.groups[leader].Snapshot() // it may have taken one by itself
			}
		}

		c.kill(late)
		time.Sleep(time.Second) // the leader's call that waits for it has no entry
		advance()
		time.Sleep(2 * peerWaitTimeout)
		c.start(late)
		time.Sleep(time.Minute)
		require.Empty(t, c.fsms[late].all())

		advance()
		c.net.Heal(c.servers[late].Addr)
		time.Sleep(time.Minute)
		require.Equal(t, c.fsms[leader].all(), c.fsms[late].all())

		mu.Lock()
		defer mu.Unlock()

		require.Equal(t, map[string]int{"0.sst": 2, "1.sst": 1, "2.sst": 1, "3.sst": 2, "4.sst": 1, "5.sst": 1}, received)
		names, err := disks[c.servers[late].Addr].List("log/" + snapshotDir)
		require.NoError(t, err)
		require.NotContains(t, names, fetchedDir)
	})
}
