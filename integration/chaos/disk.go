package main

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

// disk is an ext4 file system in a file, on which all silos keep their data, so that they can lose power at the
// same moment: what was not synced is gone, whoever wrote it and however.
type disk struct{ image, dir, options string }

// errNoDisk: there can be no power cuts here.
var errNoDisk = errors.New("a power cut needs Linux, root, loop devices, and mkfs.ext4")

// newDisk makes and mounts one in a directory. Errors: errNoDisk.
//
// A cheap one passes no flushes on to the machine's own disk. They take most of a sync's processor time, and a cut keeps what
// has reached the image, flushed or not.
func newDisk(dir string, cheap bool) (*disk, error) {
	d := &disk{filepath.Join(dir, "disk.img"), filepath.Join(dir, "disk"), "loop"}
	if cheap {
		d.options += ",barrier=0"
	}
	if err := errors.Join(os.Mkdir(d.dir, 0o700), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, diskSize)); err != nil {
		return nil, err
	}
	err := command("mkfs.ext4", "-q", "-F", d.image)
	if err == nil {
		err = d.mount()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", errNoDisk, err), os.Remove(d.image), os.Remove(d.dir))
	}
	return d, nil
}

func (d *disk) mount() error { return command("mount", "-o", d.options, d.image, d.dir) }

// restore gives power back after a cut, when nobody has a file open there any more.
func (d *disk) restore() error {
	if err := command("umount", d.dir); err != nil {
		return err
	}
	return d.mount()
}

// close removes the file system and all that is on it.
func (d *disk) close() error {
	err := command("umount", d.dir)
	if err != nil && command("umount", "-l", d.dir) != nil {
		return err
	}
	return errors.Join(err, os.Remove(d.dir), os.Remove(d.image))
}

func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
