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

// This file writes the changes that a put makes to a variable. Each change is measured before the first write, so that one
// which can never be written is refused while the variable is still untouched. Changes that do not fit into one write are
// halved until they do.

// Correction is what becomes of a variable that is put.
type Correction struct {
	Outcome Outcome
	Tag     string // of the variable before
	changes []change
}

// Writes says whether the variable is to be changed.
func (c Correction) Writes() bool { return len(c.changes) > 0 }

// Entries returns the index of the record of each change, if the correction is from JudgeEntries.
func (c Correction) Entries() (all []int) {
	for _, one := range c.changes {
		all = append(all, one.entry)
	}
	return all
}

// change sets, updates or removes one key of a map or one element of a set, or sets a register.
type change struct {
	key     string // the JSON of the key, of the element, or of the register's value
	value   string // the JSON of a map's value
	removes bool
	updates bool // value has only the fields that differ, of a record that merges by field
	size    int  // of both encodings, in bytes
	entry   int  // the index of its record, in a put of entries
}

// narrow turns the change of a stored record into an update of the fields that differ. Setting the whole record would discard the
// edits of other fields that offline devices have yet to push.
func (c *change) narrow(stored string) {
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

// gatherUpdates moves the updates behind the other values and before the removals, because they need writes of their own.
func gatherUpdates(all []change) {
	rank := func(c change) int {
		switch {
		case c.removes:
			return 2
		case c.updates:
			return 1
		}

		return 0
	}

	slices.SortStableFunc(all, func(a, b change) int { return rank(a) - rank(b) })
}

// writeSlack is how far the encodings in one write may exceed Config.MaxMessage. The host of variables allows half of
// link.Overhead, of which it needs 5 KiB for the variable's name and the framing. Another KiB is left for dots and timestamps.
const writeSlack = link.Overhead/2 - 6<<10

// maxGlobalWrite bounds the encodings in one write of a global variable, whatever Config.MaxMessage is. It leaves the same room.
const maxGlobalWrite = commit.MaxGlobalBytes - 6<<10

// retryPause is the time between the attempts of a write that would leave a correction unfinished.
const retryPause = 200 * time.Millisecond

// measure sets the size of a change, and refuses one that no write can carry. own is the type of the variable.
func (h *Hosted) measure(own *transcode.Type, c *change) error {
	for i, json := range []string{c.key, c.value} {
		if json == "" {
			continue
		}

		encoded, err := own.Of[i].FromJSON(nil, []byte(json), transcode.Options{MaxSize: MostJSON, MaxDepth: 4000})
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

// Correct makes the changes in their order, as a client of the API would, and in one write if they fit. After an error, the
// changes before written are made, those from tried on are not, and the error is that of the write of those in between.
func (h *Hosted) Correct(ctx context.Context, key string, c Correction) (written, tried int, err error) {
	most := wire.MaxChangeOf(h.data.Engine) + writeSlack
	for written < len(c.changes) {
		size := c.changes[written].size
		updates := c.changes[written].updates
		for tried = written + 1; tried < len(c.changes) && c.changes[tried].updates == updates && size+c.changes[tried].size <= most; tried++ {
			size += c.changes[tried].size
		}

		err = h.data.Write(ctx, &front.Request{Name: h.Schema.Name, Key: key, Body: bodyOf(h.typeOf(h.Version()).Lattice, c.changes[written:tried])})
		if err == nil {
			written = tried
			continue
		}

		switch problem := front.Explain(err); {
		case problem.Fate != front.NotRun:
			return written, tried, err
		case errors.Is(err, wire.ErrTooLarge) && tried-written > 1: // the sizes leave out what the CRDT adds to each change
			most = size/2 - 1
		case written == 0 || !problem.Retry || !backoff.Sleep(ctx, retryPause):
			return written, tried, err
		}
	}

	return written, tried, nil
}

// bodyOf returns the body of a write of package front. Either all changes are updates, or none is.
func bodyOf(lattice string, changes []change) []byte {
	var come, gone [][]byte
	for _, c := range changes {
		switch {
		case c.removes:
			gone = append(gone, []byte(c.key))
		case lattice == "Map":
			come = append(come, front.Object{}.Raw("key", []byte(c.key)).Raw("value", []byte(c.value)).End())
		default:
			come = append(come, []byte(c.key))
		}
	}

	switch lattice {
	case "Map":
		if changes[0].updates {
			return front.Object{}.Raw("update", array(come)).End()
		}
		return front.Object{}.Raw("put", array(come)).Raw("delete", array(gone)).End()
	case "Set", "RWSet":
		return front.Object{}.Raw("add", array(come)).Raw("remove", array(gone)).End()
	case "GSet":
		return front.Object{}.Raw("add", array(come)).End()
	}

	return front.Object{}.Raw("set", come[0]).End()
}
