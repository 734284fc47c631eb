// Package record, which is internal, defines the format of the hidden family of variables, one that the application does not
// declare, in which silos record what each process has written for each of its keys. After it has moved to another silo or
// restarted, or on a device, a process writes only the difference to its record. Both silos and devices use this package. It is
// an engine, and not for applications: see docs/stability.md.
//
// A record is a set of entries. An entry has a type tag (written or uncertain), the id of the run of the process that created it, a
// variable, and an element that was written there. An element is uncertain (the constant Doubtful) if the variable may or may not
// hold it. The record is a set, and not one value, so that the records of two silos that ran the process one after the other
// merge in either order. Entries identify their runs, so that a run removes only the entries that it has seen, and never one that
// another run is just adding.
//
// A process records an element before it writes it, because record and output are two variables, which may arrive in either order
// after a failure. The cost is one entry per element. A set's Assign drops an entry when it has removed the element again, and no
// replica has it.
package record

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Name is the family's name.
const Name = "dataflow.outputs"

// The type tags of entries. An entry begins with one.
const (
	Written  = "+"
	Doubtful = "~" // uncertain: a write was started, or the element is being removed
)

// RunLength is the length in bytes of the run ID in an entry.
const RunLength = 16

var (
	family = variable.By[string](variable.Set[string](Name))
	codec  = wire.Codec[string]{
		Append: func(b []byte, v string) []byte { return append(b, v...) },
		Decode: func(b []byte) (string, error) { return string(b), nil },
	}
)

// Kind returns the family's kind. Nodes that run processes host it in addition to the application's kinds.
func Kind() wire.Kind { return variable.SetKindBy(family, codec) }

// Key returns the key of the record of a process for one of its keys. Names of processes have no zero byte.
func Key(process, processKey string) string { return process + "\x00" + processKey }

// Split is the inverse of Key. It returns false if key is not the key of a record.
func Split(key string) (process, processKey string, ok bool) { return strings.Cut(key, "\x00") }

// Output encodes a variable and one of its elements. The result is the last part of an entry, after the type tag and the run ID.
func Output(variable wire.ID, elem string) string {
	b := wire.AppendText(wire.AppendText(nil, variable.Kind()), variable.Key())
	return string(append(b, elem...))
}

// Parse returns the type tag of an entry and its Output.
func Parse(entry string) (tag, output string, ok bool) {
	if len(entry) < 1+RunLength {
		return "", "", false
	}
	return entry[:1], entry[1+RunLength:], true
}

// At returns the record of a process for one of its keys.
func At(e wire.Engine, process, processKey string) *variable.SetHandle[string] {
	return family.At(wire.NewPlace(e), Key(process, processKey))
}

// Read returns the entries of a record.
func Read(ctx context.Context, e wire.Engine, process, processKey string) (map[string]struct{}, error) {
	all, err := At(e, process, processKey).All(ctx)
	if err != nil {
		return nil, err
	}

	entries := map[string]struct{}{}
	for entry := range all {
		entries[entry] = struct{}{}
	}

	return entries, nil
}

// Outputs returns the elements of one variable that appear in the entries, as wire.Recorder does.
func Outputs(entries map[string]struct{}, variable wire.ID) (written, uncertain map[string]struct{}) {
	written = map[string]struct{}{}
	uncertain = map[string]struct{}{}
	prefix := Output(variable, "")
	for entry := range entries {
		tag, output, ok := Parse(entry)
		elem, matches := strings.CutPrefix(output, prefix)
		switch {
		case !ok || !matches:
		case tag == Written:
			written[elem] = struct{}{}
		case tag == Doubtful:
			uncertain[elem] = struct{}{}
		}
	}

	return written, uncertain
}

// Variables returns the variables whose elements are revealed by a delta or a state of a record, without duplicates. Removals
// reveal no elements. Any error matches wire.ErrDecode, and it is then unknown what the delta reveals.
func Variables(delta []byte) ([]wire.ID, error) {
	set, err := crdt.SetCodec(codec).Decode(delta)
	if err != nil {
		return nil, fmt.Errorf("the record of a process: %w", &wire.DecodeFailure{Err: err})
	}

	var ids []wire.ID
	seen := map[wire.ID]bool{}
	for entry := range set.All() {
		id, _, ok := Element(entry)
		if !ok {
			return nil, fmt.Errorf("the record of a process: %w: an entry names no variable", wire.ErrDecode)
		}

		if !seen[id] {
			seen[id] = true
			ids = append(ids, id)
		}
	}

	return ids, nil
}

// Element returns the variable and the element of an entry.
func Element(entry string) (variable wire.ID, elem string, ok bool) {
	_, output, _ := Parse(entry)
	kind, rest, _ := cutText(output)
	key, elem, ok := cutText(rest)
	return wire.NewID(kind, key), elem, ok
}

// cutText cuts a length-prefixed string from the front of s.
func cutText(s string) (text, rest string, ok bool) {
	length, n := binary.Uvarint([]byte(s[:min(len(s), binary.MaxVarintLen64)]))
	if n <= 0 || length > uint64(len(s)-n) {
		return "", "", false
	}
	return s[n : n+int(length)], s[n+int(length):], true
}
