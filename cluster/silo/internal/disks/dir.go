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
	Path string // empty for an in-memory silo
	FS   disk.FS
}

// Below returns the path of a name in the directory. It is empty for an in-memory silo.
func (d Dir) Below(name string) string {
	if d.Path == "" {
		return ""
	}
	return filepath.Join(d.Path, name)
}

const probeEvery = 2 * time.Second

// ProbeStreams writes a small file into the directory of Config.Streams periodically, if that directory may be on a disk of its
// own. The event server does not write through the watched file system, so a stall of its disk would go unnoticed.
func (d Dir) ProbeStreams(life *lifetime.Life) {
	fileSystem := d.FS
	dir := d.Below("streams")
	life.Repeat(probeEvery, func() {
		data, err := fileSystem.Stat(d.Path)
		streams, err2 := fileSystem.Stat(dir)
		if err == nil && err2 == nil && (data.DeviceID() != streams.DeviceID() || data.DeviceID() == vfs.DeviceID{}) {
			// the result does not matter, only that the disk responds
			_ = disk.Replace(fileSystem, fileSystem.PathJoin(dir, "probe"), []byte("The silo writes this to see whether the disk answers.\n"))
		}
	})
}
