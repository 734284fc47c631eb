package silos

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// mount gives the next process of a node its disk.
func (n *node) mount(d *silo.Disk) {
	longestSync := n.w.micros("sync-us")

	d.Intercept(func(op disk.Ops, name string) error {
		isCurrent := n.disk.Load() == d

		switch {
		case op == disk.Syncs:
			time.Sleep(model.UpTo(longestSync))
		case op == disk.Names && isCurrent:
			n.mayFailAtFile(name)
		case op == disk.Everything && !isCurrent && path.Ext(name) == ".sst" && replay.Exact():
			// Pebble repeats a failed read of a table until the silo has closed it. Without a delay, time would stand still.
			time.Sleep(time.Millisecond)
		}

		return nil
	})

	n.disk.Store(d)
}

// search returns the node's files that contain a text. It may fail while the silo removes files.
func (n *node) search(text string) (found []string, _ error) {
	if d := n.disk.Load(); d != nil {
		return d.Search(n.dir, text)
	}

	err := filepath.WalkDir(n.dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}

		content, err := os.ReadFile(name)
		if bytes.Contains(content, []byte(text)) {
			found = append(found, name)
		}
		return err
	})

	return found, err
}
