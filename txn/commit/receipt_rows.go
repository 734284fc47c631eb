package commit

import (
	"encoding/binary"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file stores the receipts of devices in Rows, and finds them by sequence, by opening or by the tag of their variable.

// A receipt is three rows, whose keys end with its name (receiptKey.name). One has the value, and two are indexes, by
// opening and by tag. They are no states, so no list, export or feed shows them. A row that cannot be read counts as absent
// here, and the ledger has halted then.
//
// A checkpoint has these rows in its files. The stream of a snapshot, and a backup, have the receipts as the records that
// earlier releases wrote. Devices and their openings stay in memory.
const (
	receiptRow = replicatedRows + "r" // its value is the receiptRecord
	openingRow = replicatedRows + "o" // then owner, device and opening
	tagRow     = replicatedRows + "t" // then the tag of the variable
)

// name sorts by variable, opening and owner, as snapshots do. Kind and key each end with 00 01, and a zero byte in them
// becomes 00 ff. That keeps their order, which a length in front would not.
func (k receiptKey) name() string {
	text := func(s string) string { return strings.ReplaceAll(s, "\x00", "\x00\xff") + "\x00\x01" }
	return text(k.Variable.Kind()) + text(k.Variable.Key()) + bigEndian(uint64(k.Opening)) + string(k.owner[:])
}

// variableIn returns the variable in the name of a receipt.
func variableIn(name string) wire.ID {
	text := func(s string) string { return strings.ReplaceAll(s, "\x00\xff", "\x00") }
	kind, rest, _ := strings.Cut(name, "\x00\x01")
	key, _, _ := strings.Cut(rest, "\x00\x01")
	return wire.NewID(text(kind), text(key))
}

func bigEndian(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

func (k deviceKey) rowsOf(opening crdt.Actor) string {
	return openingRow + string(k.owner[:]) + bigEndian(k.id) + bigEndian(uint64(opening))
}

func (t Tag) rows() string { return tagRow + string(t[:]) }

func (r *receiptRecord) deviceKey() deviceKey { return deviceKey{r.owner, r.device} }

// pointers returns the keys of the rows that lead to a receipt.
func (r *receiptRecord) pointers() [2]string {
	name := r.name()
	return [...]string{r.deviceKey().rowsOf(r.Opening) + name, TagOf(r.Variable).rows() + name}
}

func receiptOf(row string) receiptRecord {
	r, _ := decodeReceiptRecord([]byte(row)) // only putReceipt writes it
	return r
}

// receipt also returns one of a device that is gone.
func (d *devices) receipt(k receiptKey) (_ receiptRecord, ok bool) {
	row, ok := d.rows.Row(receiptRow + k.name())
	return receiptOf(row), ok
}

// liveReceipt finds no receipt of a device that is gone. It changes nothing, so readers of the ledger may call it.
func (d *devices) liveReceipt(k receiptKey) (_ receiptRecord, ok bool) {
	if r, has := d.receipt(k); has && !d.gone.has(r.deviceKey()) {
		return r, true
	}
	return receiptRecord{}, false
}

func (d *devices) putReceipt(r receiptRecord, isNew bool) {
	d.rows.PutRow(receiptRow+r.name(), string(putReceiptRecord(nil, &r)))
	if isNew {
		for _, key := range r.pointers() {
			d.rows.PutRow(key, "")
		}
	}
}

// removeReceipts removes those of an opening, without reading them.
func (d *devices) removeReceipts(k deviceKey, o opening) {
	rows := d.rows.CaptureRows()
	defer rows.Release()

	prefix := k.rowsOf(o.name)
	_ = rows.Scan(prefix, "", func(key, _ string) bool { // a failure halts the ledger
		of := Sequence{o.name, variableIn(key[len(prefix):])}
		d.removeReceipt(receiptRecord{receiptKey: receiptKey{k.owner, of}, device: k.id})
		return true
	})
}

func (d *devices) removeReceipt(r receiptRecord) {
	d.rows.RemoveRow(receiptRow + r.name())
	for _, key := range r.pointers() {
		d.rows.RemoveRow(key)
	}
}

// eachReceipt follows the index rows under a prefix, that of an opening or a tag, in the order of the names. Captured rows
// have no look-up by key, so each receipt is read as the first row of a scan.
func eachReceipt(rows CapturedRows, prefix string, each func(receiptRecord)) {
	_ = rows.Scan(prefix, "", func(key, _ string) bool {
		return rows.Scan(receiptRow+key[len(prefix):], "", func(_, row string) bool {
			each(receiptOf(row))
			return false
		}) == nil
	})
}
