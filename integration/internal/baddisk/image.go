package baddisk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// diskSize is that of the file system, of which the file takes what is written: a silo reserves 130 MB.
const diskSize = 4 << 30

// Image is an ext4 file system in a file, on which all silos keep their data, so that they can lose power at the
// same moment: what was not synced is gone, whoever wrote it and however.
type Image struct{ file, Dir, options string }

// ErrNoImage says that there can be no power cuts here.
var ErrNoImage = errors.New("a power cut needs Linux, root, loop devices, and mkfs.ext4")

// Mount makes and mounts an image in a directory. Errors: ErrNoImage.
//
// A cheap one passes no flushes on to the machine's own disk. They take most of a sync's processor time, and a cut keeps what
// has reached the image, flushed or not.
func Mount(dir string, cheap bool) (*Image, error) {
	d := &Image{filepath.Join(dir, "disk.img"), filepath.Join(dir, "disk"), "loop"}
	if cheap {
		d.options += ",barrier=0"
	}

	if err := errors.Join(os.Mkdir(d.Dir, 0o700), os.WriteFile(d.file, nil, 0o600), os.Truncate(d.file, diskSize)); err != nil {
		return nil, err
	}

	err := command("mkfs.ext4", "-q", "-F", d.file)
	if err == nil {
		err = d.mount()
	}

	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrNoImage, err), os.Remove(d.file), os.Remove(d.Dir))
	}

	return d, nil
}

func (d *Image) mount() error { return command("mount", "-o", d.options, d.file, d.Dir) }

// Restore gives power back after a cut, when nobody has a file open there any more.
func (d *Image) Restore() error {
	if err := command("umount", d.Dir); err != nil {
		return err
	}
	return d.mount()
}

// Close removes the file system and all that is on it.
func (d *Image) Close() error {
	err := command("umount", d.Dir)
	if err != nil && command("umount", "-l", d.Dir) != nil {
		return err
	}
	return errors.Join(err, os.Remove(d.Dir), os.Remove(d.file))
}

// Copy copies a directory. Space that its files only reserve takes none in the copy.
func Copy(from, to string) error { return command("cp", "-a", "--sparse=always", from, to) }

func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
