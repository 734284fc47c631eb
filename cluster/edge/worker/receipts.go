package worker

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/embedded"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// receipts keeps a write from being applied twice when the Web Worker that runs the edge node is replaced. A browser tab numbers
// its writes, has one in flight at a time, and retries that write at the next worker. So each write is stored together with a
// receipt, a deduplication record that contains its number. receipts wraps the node's store, and filters the receipts out of the
// records that the node loads.
//
// The key of a receipt is embedded.Prefix followed by the tab's name. Its value is the write's number, in decimal. The number is
// negated if the write went straight to a silo, instead of being stored as a pending change.
type receipts struct {
	store.Store
	last       map[string]int64 // by tab, as loaded. It needs no update, because a tab sends a write to each worker only once
	hasRecords bool             // Load has found a record
}

// Load implements store.Store.
func (r *receipts) Load(ctx context.Context, each func(key string, value []byte) error) error {
	return r.Store.Load(ctx, func(key string, value []byte) (err error) {
		r.hasRecords = true
		tab, isReceipt := strings.CutPrefix(key, embedded.Prefix)
		if !isReceipt {
			return each(key, value)
		}

		r.last[tab], err = strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return &wire.DecodeFailure{Err: err}
		}

		return nil
	})
}

// lifetime returns a context that ends when the browser has deleted the database.
func (r *receipts) lifetime() context.Context {
	if s, ok := r.Store.(interface{ Life() context.Context }); ok {
		return s.Life()
	}
	return context.Background()
}

func receipt(tab string, number int64) store.Record {
	return store.Record{Key: embedded.Prefix + tab, Value: strconv.AppendInt(nil, number, 10)}
}

// once calls write, unless an earlier worker has already made that write. If an earlier worker has sent the write to a silo, its
// outcome is unknown, and once fails. A write that changes nothing leaves no receipt.
func (r *receipts) once(ctx context.Context, tab string, number int64, write func(context.Context) error) error {
	switch r.last[tab] {
	case number:
		return nil
	case -number:
		return fmt.Errorf("the tab with the database ended while a silo made this change. Read before you repeat it: %w", wire.ErrUnknown)
	}

	return write(context.WithValue(ctx, embedded.ReceiptKey{}, embedded.Receipt{
		Record:     device.Record(receipt(tab, number)),
		BeforeSilo: func() error { return r.Write(ctx, []store.Record{receipt(tab, -number)}, true) },
	}))
}

// tabs returns the names of the tabs that had a receipt when the store was opened.
func (r *receipts) tabs() (names []string) {
	for tab := range r.last {
		names = append(names, tab)
	}
	return names
}

// forget deletes the receipt of a tab that has ended.
func (r *receipts) forget(ctx context.Context, tab string) error {
	return r.Write(ctx, []store.Record{{Key: embedded.Prefix + tab}}, false)
}
