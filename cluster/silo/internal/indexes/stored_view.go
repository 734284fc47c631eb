package indexes

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file defines the rows of a stored view (a sorted view that is kept in a ledger's database), and computes the row of one
// grain from its state (rowOf). indexer.go writes the rows, and query.go reads them.

// Each constant that ends in Row is the first byte of a row's key. Its comment shows the rest of the key and, after the colon,
// the value. Groups and grain keys are prefixed with their lengths. Increment layoutVersion whenever the format of any row changes.
const (
	layoutVersion = 1

	builtRow       = "b" // the scan of the states has ended
	countRow       = "c" // group: its size in decimal
	entryRow       = "e" // group, sort key, entry: the length of the sort key in decimal
	grainRow       = "g" // grain: the key of the grain's one other row, so that no function has to compute the same row twice
	panickedRow    = "p" // grain: a wire.OperatorError as JSON
	scannedRow     = "s" // the smallest key that the scan has not reached
	undecodableRow = "u" // grain: why its state cannot be decoded
)

func keyOf(row, text string) string { return string(protowire.AppendString([]byte(row), text)) }

// storedView is a flow.StoreBy of this silo's build.
type storedView struct {
	flow.Stored
	node  flow.NodeInfo
	index *wire.Index // as the ledgers store it; see Copies.inLedger
	// id names the rows. It is a hash of the code that computes them from a decoded state. Builds with the same id may differ in
	// which states they can decode.
	id          string
	readFailure wire.Failing
}

// storedViewsOf returns the stored views among kinds, keyed by view name.
func storedViewsOf(kinds map[string]wire.Kind, copies *Copies) map[string]*storedView {
	all := map[string]*storedView{}
	for name, k := range kinds {
		if n := k.Node(); n == nil || n.Bound.Spec() == nil || n.Bound.Spec().Op != flow.OpOrderBy {
			continue
		}

		graph := follow.GraphOf(kinds, name)
		if graph == nil || graph.Stored(name) == nil {
			continue
		}

		o := &storedView{Stored: graph.Stored(name)}
		o.index = kinds[o.Source()].Node().Index
		if o.index == nil {
			continue
		}

		o.index = copies.inLedger(o.index)
		o.node, _ = graph.Node(name)
		code := fmt.Sprintln(layoutVersion, cmp.Or(o.node.Code, o.node.Fingerprint), o.index.Grain, o.index.State)
		o.id = strconv.FormatUint(xxh3.HashString(code), 36)
		all[name] = o
	}

	return all
}

// rowOf returns the row of a grain after a write. The key is "" if the grain has no row.
func (o *storedView) rowOf(grain string, w commit.Write) (key, value string) {
	state := valueOf(o.index, txnhost.IndexedState(o.index, w))
	if state == nil {
		return "", ""
	}

	defer func() {
		if p := recover(); p != nil {
			failure := follow.Panicked(o.node, p)
			failure.Element = follow.Short(wire.NewID(o.index.Grain, grain))
			b, _ := json.Marshal(failure) // strings always encode
			key, value = keyOf(panickedRow, grain), string(b)
		}
	}()

	var sortKey, entry []byte
	row, err := o.index.Row(grain, state)
	if err == nil {
		sortKey, entry, err = o.Place(row) // entry is nil if a filter drops the row
	}

	switch {
	case err != nil:
		return keyOf(undecodableRow, grain), follow.Short(grain) + ": " + follow.Short(err)
	case entry == nil:
		return "", ""
	}

	// The rows are ordered by group, then by sort key, and then by entry. The value records where the sort key ends, so that a
	// reader can find the entry.
	return keyOf(entryRow, string(wire.KeyOfEntry(entry))) + string(sortKey) + string(entry), strconv.Itoa(len(sortKey))
}

// reader reads a snapshot of the rows, and keeps the first error.
type reader struct {
	commit.DerivedRows
	err error
}

// read calls f with the rows as they are now.
func read(d *commit.Derived, f func(*reader)) error {
	rows, err := d.Capture()
	if err != nil {
		return err
	}
	defer rows.Release()

	r := reader{DerivedRows: rows}
	f(&r)
	return r.err
}

func (r *reader) recordErr(err error) { r.err = cmp.Or(r.err, err) }

// first returns the value of the first row with a prefix, or "".
func (r *reader) first(prefix string) (value string) {
	r.recordErr(r.Scan(prefix, "", func(_, v string) bool {
		value = v
		return false
	}))
	return value
}

func (r *reader) count(group string) int {
	n, _ := strconv.Atoi(r.first(keyOf(countRow, group))) // an empty group has no row
	return n
}

func (r *reader) panicked() (failure *wire.OperatorError) {
	if text := r.first(panickedRow); text != "" {
		r.recordErr(json.Unmarshal([]byte(text), &failure))
	}
	return failure
}
