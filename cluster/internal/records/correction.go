package records

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file writes the changes that a put (an administrator's replacement of a stored value) makes to a variable. Each change is
// measured before the first write, so that a change that can never be written is refused while the variable is still untouched. If
// the changes do not fit into one write, the batch is halved until it fits.

// Correction is the outcome of putting a variable, together with the changes to write.
type Correction struct {
	Outcome Outcome
	Tag     string // a hash of the variable's value before the put, like an ETag
	changes []change
}

// Writes reports whether the variable is to be changed.
func (c Correction) Writes() bool { return len(c.changes) > 0 }

// Entries returns the index of the record of each change, if the correction is from JudgeEntries, which compares single entries of
// a map or a set.
func (c Correction) Entries() (all []int) {
	for _, ch := range c.changes {
		all = append(all, ch.entry)
	}
	return all
}

// change sets, updates or removes one key of a map or one element of a set, or sets a register.
type change struct {
	key     string // the JSON of the key, of the element, or of the register's value
	value   string // the JSON of a map's value
	removes bool
	updates bool // value has only the fields that differ, of a record that merges by field
	size    int  // the encoded size of key and value, in bytes
	entry   int  // the index of its record, in a put of entries
}

// narrowToChangedFields turns the change of a stored record into an update of the fields that differ. Setting the whole record would discard the
// edits of other fields that offline devices have yet to push.
func (c *change) narrowToChangedFields(stored string) {
	before := map[string]string{}
	differing := front.Object{}
	_ = transcode.Members([]byte(stored), func(name string, field []byte) error { // Both are JSON that this silo has written.
		before[name] = string(field)
		return nil
	})

	_ = transcode.Members([]byte(c.value), func(name string, field []byte) error {
		if before[name] != string(field) {
			differing = differing.Raw(name, field)
		}
		return nil
	})

	if len(differing) > 0 {
		c.value = string(differing.End())
		c.updates = true
	}
}

// sortByOperation moves the updates after the other additions and replacements and before the removals, because they need writes of
// their own.
func sortByOperation(changes []change) {
	rank := func(c change) int {
		switch {
		case c.removes:
			return 2
		case c.updates:
			return 1
		}

		return 0
	}

	slices.SortStableFunc(changes, func(a, b change) int { return rank(a) - rank(b) })
}

// writeSlack is how far the encodings in one write may exceed Config.MaxMessage. The variable host allows half of link.Overhead,
// of which it needs 5 KiB for the variable's name and the framing. Another KiB is left for dots and timestamps.
const writeSlack = link.Overhead/2 - 6<<10

// maxGlobalWrite bounds the encodings in one write of a global variable, whatever Config.MaxMessage is. It leaves the same margin
// as writeSlack.
const maxGlobalWrite = commit.MaxGlobalBytes - 6<<10

// retryDelay is the delay between attempts of a write whose failure would leave a correction half done.
const retryDelay = 200 * time.Millisecond

// measure sets the size of a change, and refuses a change that is too large for any write. varType is the type of the variable.
func (h *Hosted) measure(varType *transcode.Type, c *change) error {
	for i, json := range []string{c.key, c.value} {
		if json == "" {
			continue
		}

		encoded, err := varType.Of[i].FromJSON(nil, []byte(json), transcode.Options{MaxSize: MostJSON, MaxDepth: 4000})
		if err != nil {
			return err
		}

		c.size += len(encoded)
	}

	if h.global && c.size > maxGlobalWrite {
		return fmt.Errorf("the entry %.50s has %d bytes, and the limit for a global variable is %d. Shorten it: %w",
			c.key, c.size, maxGlobalWrite, wire.ErrTooLarge)
	}
	if limit := wire.MaxChangeOf(h.data.Engine); c.size > limit+writeSlack {
		return fmt.Errorf("the entry %.50s has %d bytes, and the limit is %d. Shorten it, or raise the silos' Config.MaxMessage: %w",
			c.key, c.size, limit, wire.ErrTooLarge)
	}

	return nil
}

// Correct applies the changes in order, as a client of the API would, and in one write if they fit. After an error, the changes
// before index written have been applied, the changes from index tried on have not been attempted, and err is the error of the
// write that contained the changes in between.
func (h *Hosted) Correct(ctx context.Context, key string, c Correction) (written, tried int, err error) {
	maxBytes := wire.MaxChangeOf(h.data.Engine) + writeSlack
	for written < len(c.changes) {
		size := c.changes[written].size
		updates := c.changes[written].updates
		for tried = written + 1; tried < len(c.changes) && c.changes[tried].updates == updates && size+c.changes[tried].size <= maxBytes; tried++ {
			size += c.changes[tried].size
		}

		err = h.data.Write(ctx, &front.Request{Name: h.Schema.Name, Key: key, Body: bodyOf(h.typeOf(h.Version()).Lattice, c.changes[written:tried])})
		if err == nil {
			written = tried
			continue
		}

		switch problem := front.Explain(err); {
		case problem.Fate != front.NotRun: // the write has run, or may have
			return written, tried, err
		case errors.Is(err, wire.ErrTooLarge) && tried-written > 1: // the sizes leave out what the CRDT adds to each change
			maxBytes = size/2 - 1
		case written == 0 || !problem.Retry || !backoff.Sleep(ctx, retryDelay):
			return written, tried, err
		}
	}

	return written, tried, nil
}

// bodyOf returns the body of a write of package front. Either all changes are updates, or none is.
func bodyOf(lattice string, changes []change) []byte {
	var added, removed [][]byte
	for _, c := range changes {
		switch {
		case c.removes:
			removed = append(removed, []byte(c.key))
		case lattice == "Map":
			added = append(added, front.Object{}.Raw("key", []byte(c.key)).Raw("value", []byte(c.value)).End())
		default:
			added = append(added, []byte(c.key))
		}
	}

	switch lattice {
	case "Map":
		if changes[0].updates {
			return front.Object{}.Raw("update", array(added)).End()
		}
		return front.Object{}.Raw("put", array(added)).Raw("delete", array(removed)).End()
	case "Set", "RWSet":
		return front.Object{}.Raw("add", array(added)).Raw("remove", array(removed)).End()
	case "GSet":
		return front.Object{}.Raw("add", array(added)).End()
	}

	return front.Object{}.Raw("set", added[0]).End()
}
