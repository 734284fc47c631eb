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

// receipts keeps a write from being made twice when the worker is replaced. A tab numbers its writes, has one under way at a
// time, and repeats that one at the next worker. So each write is stored together with a receipt, which has its number.
// receipts wraps the node's store, and takes the receipts out of what the node loads.
//
// The key of a receipt is embedded.Prefix and the tab's name. Its value is the write's number, in decimal. That is negative if
// the write was sent to a silo instead of being stored.
type receipts struct {
	store.Store
	last map[string]int64 // by tab, as loaded. It needs no update, because a tab sends a write to each worker only once
	used bool             // Load has found a record
}

// Load implements store.Store.
func (r *receipts) Load(ctx context.Context, each func(key string, value []byte) error) error {
	return r.Store.Load(ctx, func(key string, value []byte) (err error) {
		r.used = true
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

// life returns a context that ends when the browser has deleted the database.
func (r *receipts) life() context.Context {
	if s, ok := r.Store.(interface{ Life() context.Context }); ok {
		return s.Life()
	}
	return context.Background()
}

func receipt(tab string, number int64) store.Record {
	return store.Record{Key: embedded.Prefix + tab, Value: strconv.AppendInt(nil, number, 10)}
}

// once makes a write, unless an earlier worker has made it. If an earlier worker has sent it to a silo, its outcome is
// unknown, and once fails. A write that changes nothing leaves no receipt.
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
func (r *receipts) tabs() (all []string) {
	for tab := range r.last {
		all = append(all, tab)
	}
	return all
}

// forget deletes the receipt of a tab that has ended.
func (r *receipts) forget(ctx context.Context, tab string) error {
	return r.Write(ctx, []store.Record{{Key: embedded.Prefix + tab}}, false)
}
