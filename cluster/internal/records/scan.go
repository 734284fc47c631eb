package records

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Item is one key that a scan yields.
type Item struct {
	Key string
	// Records yields what is stored under the key, which may be nothing. It may ask silos. An error is the last thing that it yields.
	// Unlike Get, it may also yield states that no schema describes, as IsUnknown.
	Records iter.Seq2[Record, error]
}

// Scan yields the keys of a kind that have a prefix, in their order, beginning at from. It holds one page per ledger in memory.
// It is not a snapshot. An error is the last thing that it yields.
func (d Reader) Scan(ctx context.Context, k *Kind, prefix, from string) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		cursors := d.cursors(k, prefix, from)
		for {
			scanned, err := d.advance(ctx, cursors)
			if err != nil {
				yield(Item{}, err)
				return
			}

			if len(scanned) == 0 || !yield(Item{Key: string(scanned[0].Key), Records: d.recordsOf(ctx, k, scanned)}, nil) {
				return
			}
		}
	}
}

// cursor is the position of a scan in one ledger, or among the variables.
type cursor struct {
	next List // the request for the next page
	Scanned
}

func (d Reader) cursors(k *Kind, prefix, from string) (all []*cursor) {
	list := List{
		Kind: k.Schema.Name, Variable: k.Schema.Is == wire.IsVariable, Transactional: stateNumbers(k, wire.IsTxnState),
		Prefix: []byte(prefix), From: []byte(from), Limit: MostKeys,
	}
	list.Scan = &ScanOptions{Durable: len(stateNumbers(k, wire.IsState)) > 0 || len(stateNumbers(k, wire.IsJournal)) > 0}

	ledgers := d.Ledgers
	if list.Variable {
		ledgers = 0
	}

	for ; list.Ledger <= ledgers; list.Ledger++ {
		all = append(all, &cursor{next: list, Scanned: Scanned{More: true}})
	}

	return all
}

// advance removes the smallest key from the cursors that have it, and returns their values for it. It returns nothing at the end
// of the scan.
func (d Reader) advance(ctx context.Context, cursors []*cursor) (scanned []ScannedKey, _ error) {
	var smallest *ScannedKey
	for _, c := range cursors {
		if len(c.Keys) == 0 && c.More {
			if err := d.fill(ctx, c); err != nil {
				return nil, err
			}
		}

		if len(c.Keys) > 0 && (smallest == nil || bytes.Compare(c.Keys[0].Key, smallest.Key) < 0) {
			smallest = &c.Keys[0]
		}
	}

	for _, c := range cursors {
		if len(c.Keys) > 0 && bytes.Equal(c.Keys[0].Key, smallest.Key) {
			scanned = append(scanned, c.Keys[0])
			c.Keys = c.Keys[1:]
		}
	}

	return scanned, nil
}

// fill loads a cursor's next page.
func (d Reader) fill(ctx context.Context, c *cursor) error {
	c.Keys = nil // Let the previous page be garbage collected.

	reply, err := d.Ask(ctx, "list", c.next.Kind, "", Request{List: &c.next})
	if err != nil {
		return err
	}

	if reply.Scanned != nil {
		c.Scanned = *reply.Scanned
	} else {
		c.More = len(reply.Keys) >= c.next.Limit
		for _, key := range reply.Keys {
			c.Keys = append(c.Keys, ScannedKey{Key: key, Omitted: true})
		}
	}

	if len(c.Keys) > 0 {
		c.next.From = []byte(KeyAfter(string(c.Keys[len(c.Keys)-1].Key)))
	}

	return nil
}

// KeyAfter returns the smallest key that is greater than key.
func KeyAfter(key string) string { return key + "\x00" }

// recordsOf yields what the ledgers or the replicas have under one key.
func (d Reader) recordsOf(ctx context.Context, k *Kind, scanned []ScannedKey) iter.Seq2[Record, error] {
	id := wire.NewID(k.Schema.Name, string(scanned[0].Key))

	return func(yield func(Record, error) bool) {
		if slices.ContainsFunc(scanned, func(p ScannedKey) bool { return p.Omitted }) {
			for r, err := range d.Get(ctx, id.Kind(), id.Key()) {
				if errors.Is(err, wire.ErrDeleted) || !yield(r, err) { // It may have been deleted since it was listed.
					return
				}
			}

			return
		}

		all, err := d.renderStored(ctx, k, id, scanned)
		if err != nil {
			yield(Record{}, err)
			return
		}

		for _, r := range all {
			if !yield(r, nil) {
				return
			}
		}
	}
}

func (d Reader) renderStored(ctx context.Context, k *Kind, id wire.ID, scanned []ScannedKey) (all []Record, _ error) {
	if k.Schema.Is == wire.IsVariable && len(scanned[0].Values) > 0 {
		return d.ShowVariable(ctx, id, scanned[0].Values...)
	}

	for _, scannedKey := range scanned {
		for i, number := range scannedKey.Numbers {
			all = append(all, d.Catalog.Show(commit.StateKey{Grain: id, State: number}, scannedKey.Values[i])...)
		}
	}

	return all, nil
}
