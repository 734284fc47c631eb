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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file defines the rows of an order, and makes the row of one grain from its state (rowOf). keeper.go writes the rows,
// and query.go reads them.

// The first byte of a row's key. Groups and the keys of grains begin with their lengths. Raise layout when any row changes.
const (
	layout = 1

	builtRow    = "b" // the scan of the states has ended
	countRow    = "c" // group: its size in decimal
	entryRow    = "e" // group, rank, entry: the length of the rank in decimal
	grainRow    = "g" // grain: the key of its one other row. So no function has to make the same row twice
	panickedRow = "p" // grain: a wire.OperatorError as JSON
	scannedRow  = "s" // the least key that the scan has not reached
	unreadRow   = "u" // grain: why its state cannot be decoded
)

func keyOf(row, text string) string { return string(protowire.AppendString([]byte(row), text)) }

// order is a flow.StoreBy of this silo's build.
type order struct {
	flow.Stored
	node  flow.NodeInfo
	index *wire.Index // as ledgers have it
	// id names the rows. It covers the code that makes them of a decoded state. Builds that share it may differ in what they decode.
	id      string
	reading wire.Failing
}

// ordersOf returns the orders among kinds, by the names of their views.
func ordersOf(kinds map[string]wire.Kind, copies *Copies) map[string]*order {
	all := map[string]*order{}
	for name, k := range kinds {
		if n := k.Node(); n == nil || n.Bound.Spec() == nil || n.Bound.Spec().Op != flow.OpOrderBy {
			continue
		}

		graph := follow.GraphOf(kinds, name)
		if graph == nil || graph.Stored(name) == nil {
			continue
		}

		o := &order{Stored: graph.Stored(name)}
		o.index = kinds[o.Source()].Node().Index
		if o.index == nil {
			continue
		}

		o.index = copies.inLedger(o.index)
		o.node, _ = graph.Node(name)
		code := fmt.Sprintln(layout, cmp.Or(o.node.Code, o.node.Fingerprint), o.index.Grain, o.index.State)
		o.id = strconv.FormatUint(xxh3.HashString(code), 36)
		all[name] = o
	}

	return all
}

// rowOf returns the row of a grain after a write. Its key is "" if there is none.
func (o *order) rowOf(grain string, w commit.Write) (key, value string) {
	state := valueOf(o.index, blocks.IndexedState(o.index, w))
	if state == nil {
		return "", ""
	}

	defer func() {
		if p := recover(); p != nil {
			failure := follow.Panicked(o.node, p)
			failure.Element = follow.Short(wire.NewID(o.index.Grain, grain))
			b, _ := json.Marshal(failure) // texts
			key, value = keyOf(panickedRow, grain), string(b)
		}
	}()

	var rank, entry []byte
	row, err := o.index.Row(grain, state)
	if err == nil {
		rank, entry, err = o.Place(row)
	}

	switch {
	case err != nil:
		return keyOf(unreadRow, grain), follow.Short(grain) + ": " + follow.Short(err)
	case entry == nil:
		return "", ""
	}

	// The keys sort by group, rank and entry. The value says where the rank ends, so that a reader finds the entry.
	return keyOf(entryRow, string(wire.KeyOfEntry(entry))) + string(rank) + string(entry), strconv.Itoa(len(rank))
}

// reader reads rows of one moment, and keeps the first error.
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

func (r *reader) note(err error) { r.err = cmp.Or(r.err, err) }

// first returns the value of the first row with a prefix, or "".
func (r *reader) first(prefix string) (value string) {
	r.note(r.Scan(prefix, "", func(_, v string) bool {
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
		r.note(json.Unmarshal([]byte(text), &failure))
	}
	return failure
}
