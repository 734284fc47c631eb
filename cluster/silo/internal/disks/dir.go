package disks

import (
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
)

// Dir is the data directory of a silo.
type Dir struct {
	Path string // empty for a silo in memory
	FS   disk.FS
}

// Below is the path of a name in the directory. It is empty for a silo in memory.
func (d Dir) Below(name string) string {
	if d.Path == "" {
		return ""
	}
	return filepath.Join(d.Path, name)
}

const probeEvery = 2 * time.Second

// ProbeStreams writes a small file into the directory of Config.Streams now and then, if that may be on a disk of its own.
// The server of the events does not write through the watched file system, so a stall of its disk would go unnoticed.
func (d Dir) ProbeStreams(life *lifetime.Life) {
	on := d.FS
	dir := d.Below("streams")
	life.Repeat(probeEvery, func() {
		data, err := on.Stat(d.Path)
		streams, err2 := on.Stat(dir)
		if err == nil && err2 == nil && (data.DeviceID() != streams.DeviceID() || data.DeviceID() == vfs.DeviceID{}) {
			_ = disk.Replace(on, on.PathJoin(dir, "probe"), []byte("The silo writes this to see whether the disk answers.\n")) // any answer will do
		}
	})
}
