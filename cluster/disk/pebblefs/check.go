package pebblefs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/zeebo/xxh3"
)

// Open calls check before pebble sees the directory. Pebble would silently lose data after some kinds of damage: a broken end of a
// log or manifest, a missing log, or a missing marker file. check compares the logs and manifests with their watermarks, which are
// the length and the checksum that were recorded at each sync (pebblefs.go), and looks for the files that must be there.

// SyncedFile is the name of the file that holds the watermarks of pebble's logs and manifests. Pebble itself mistakes a damaged
// record at their end for one that a crash cut short. It drops that record, and in the case of a manifest also the tables that
// the record names.
const SyncedFile = "synced"

func isLog(name string) bool { return strings.HasSuffix(name, ".log") }

// hasRecords reports whether a file is a sequence of records, which pebble reads up to the first incomplete one. Tables are
// different: they have checksums, which pebble verifies itself.
func hasRecords(name string) bool { return isLog(name) || strings.HasPrefix(name, "MANIFEST-") }

// followsLog reports whether pebble creates a file only after its first log.
func followsLog(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasPrefix(name, "OPTIONS-")
}

// numberOf returns the number in the name of a file, or 0. Pebble numbers all its files in one sequence.
func numberOf(name string) uint64 {
	number, _ := strconv.ParseUint(strings.TrimFunc(name, func(r rune) bool { return r < '0' || r > '9' }), 10, 64)
	return number
}

// check detects damaged and missing files. Pebble itself notices a missing manifest or table. But without the marker that names
// the manifest, it would begin a new database and remove the old one, and without a log it would continue as if the log were
// empty. A missing log is an error only if the manifest still needs it.
func (d *FS) check() error {
	names, err := d.FS.List(d.dir)
	if err != nil {
		return err
	}

	// Compare each file that has a watermark with that watermark. The missing files are examined below.
	var missing []string
	for _, name := range slices.Sorted(slices.Values(d.watermarks.All())) {
		if err := d.compare(name); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, name)
		} else if err != nil {
			return err
		}
	}

	found, err := pebble.Peek(d.dir, d.FS)
	if err != nil {
		return err
	}

	hasLog := slices.ContainsFunc(names, isLog)
	hadLog := slices.ContainsFunc(names, followsLog)
	if !found.Exists && (hasLog || hadLog) {
		return errors.New("the file marker.manifest.*, which names the manifest, is missing")
	}
	if hadLog && found.FormatMajorVersion == pebble.FormatDefault {
		return errors.New("the file marker.format-version.* is missing")
	}

	missing = slices.DeleteFunc(missing, func(name string) bool { return !isLog(name) })
	if len(missing) > 0 {
		var first uint64
		if found.Exists {
			first, err = d.firstLog(found.ManifestFilename)
			if err != nil {
				return err
			}
		}

		// A missing log whose number is below first is not a loss: pebble has removed it, and the power was cut before its watermark
		// was dropped.
		for _, name := range missing {
			if numberOf(name) >= first {
				return fmt.Errorf("%s, which holds the newest writes, is missing", name)
			}
		}
	}

	// Earlier releases left no watermarks, so if a directory has no log, its other files must show whether it had one. When pebble
	// opens a database, it creates in this order: a new manifest, a log, an options file. An options file that is newer than the
	// manifest shows that there was a log.
	if !hasLog && numberOf(d.FS.PathBase(found.OptionsFilename)) > numberOf(d.FS.PathBase(found.ManifestFilename)) {
		return errors.New("the files *.log, which hold the newest writes, are missing")
	}

	return nil
}

// compare compares a file with its watermark.
func (d *FS) compare(name string) error {
	f, err := d.FS.Open(d.FS.PathJoin(d.dir, name))
	if err != nil {
		return err
	}

	watermark := d.watermarks.Of(name)
	h := xxh3.New()
	n, err := io.CopyN(h, f, watermark.End)
	err = errors.Join(err, f.Close())
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if n < watermark.End || h.Sum64() != watermark.Sum {
		return fmt.Errorf("%s is not what was written", name)
	}

	return nil
}

// A record of a manifest may begin with these two fields, in this order. The format is LevelDB's.
const (
	tagComparer = 1 // a length and a name
	tagFirstLog = 2 // a number
)

// firstLog returns the number of the oldest log whose writes are not in tables yet. Pebble does not expose that number.
func (d *FS) firstLog(manifest string) (first uint64, err error) {
	f, err := d.FS.Open(manifest)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()

	for records := record.NewReader(f, 0); ; {
		var b []byte
		r, err := records.Next()
		if err == nil {
			b, err = io.ReadAll(r)
		}

		if errors.Is(err, io.EOF) || record.IsInvalidRecord(err) {
			return first, nil
		}
		if err != nil {
			return 0, err
		}

		if len(b) > 1 && b[0] == tagComparer { // skip the comparer's name, whose length fits in one byte
			b = b[min(2+int(b[1]), len(b)):]
		}
		if len(b) > 1 && b[0] == tagFirstLog {
			first, _ = binary.Uvarint(b[1:])
		}
	}
}
