package commit

import (
	"encoding/binary"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file stores the receipts of devices in Rows, and finds them by [Sequence], by device incarnation ([Opening]) or by the tag
// of their variable.

// A receipt is stored as three rows, whose keys end with its name (receiptKey.name). One row holds the value, and the other two
// are indexes, by incarnation and by tag. These rows are not states, so they appear in no index of states, export or feed. A row
// that cannot be read is treated as absent here, and the ledger halts.
//
// A checkpoint has these rows in its files. Snapshot streams and backups contain the receipts in the record format that earlier
// releases wrote. Devices and their incarnations stay in memory.
const (
	receiptRow     = replicatedRows + "r" // its value is the receiptRecord
	incarnationRow = replicatedRows + "o" // followed by owner, device and incarnation
	tagRow         = replicatedRows + "t" // followed by the tag of the variable
)

// name encodes the key so that names sort by variable, incarnation and owner, as in snapshots. Kind and key each end with 00 01,
// and a zero byte within them is escaped as 00 ff. This preserves their order, which a length prefix would not.
func (k receiptKey) name() string {
	escape := func(s string) string { return strings.ReplaceAll(s, "\x00", "\x00\xff") + "\x00\x01" }
	return escape(k.Variable.Kind()) + escape(k.Variable.Key()) + bigEndian(uint64(k.Opening)) + string(k.owner[:])
}

// parseReceiptVariable returns the variable in the name of a receipt.
func parseReceiptVariable(name string) wire.ID {
	unescape := func(s string) string { return strings.ReplaceAll(s, "\x00\xff", "\x00") }
	kind, rest, _ := strings.Cut(name, "\x00\x01")
	key, _, _ := strings.Cut(rest, "\x00\x01")
	return wire.NewID(unescape(kind), unescape(key))
}

func bigEndian(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

func (k deviceKey) rowsOf(incarnation crdt.Actor) string {
	return incarnationRow + string(k.owner[:]) + bigEndian(k.id) + bigEndian(uint64(incarnation))
}

func (t Tag) rows() string { return tagRow + string(t[:]) }

func (r *receiptRecord) deviceKey() deviceKey { return deviceKey{r.owner, r.device} }

// indexKeys returns the keys of the index rows that point to a receipt.
func (r *receiptRecord) indexKeys() [2]string {
	name := r.name()
	return [...]string{r.deviceKey().rowsOf(r.Opening) + name, TagOf(r.Variable).rows() + name}
}

func receiptOf(row string) receiptRecord {
	r, _ := decodeReceiptRecord([]byte(row)) // cannot fail: only putReceipt writes the row
	return r
}

// receipt looks up a receipt, even if it belongs to an expired device.
func (d *devices) receipt(k receiptKey) (_ receiptRecord, ok bool) {
	row, ok := d.rows.Row(receiptRow + k.name())
	return receiptOf(row), ok
}

// liveReceipt is like receipt, but ignores expired devices. It changes nothing, so readers of the ledger may call it.
func (d *devices) liveReceipt(k receiptKey) (_ receiptRecord, ok bool) {
	if r, found := d.receipt(k); found && !d.expired.has(r.deviceKey()) {
		return r, true
	}
	return receiptRecord{}, false
}

func (d *devices) putReceipt(r receiptRecord, isNew bool) {
	d.rows.PutRow(receiptRow+r.name(), string(putReceiptRecord(nil, &r)))
	if isNew {
		for _, key := range r.indexKeys() {
			d.rows.PutRow(key, "")
		}
	}
}

// removeReceipts removes the receipts of an incarnation, without reading them.
func (d *devices) removeReceipts(k deviceKey, o incarnation) {
	rows := d.rows.CaptureRows()
	defer rows.Release()

	prefix := k.rowsOf(o.name)
	_ = rows.Scan(prefix, "", func(key, _ string) bool { // a failure halts the ledger
		sequence := Sequence{o.name, parseReceiptVariable(key[len(prefix):])}
		d.removeReceipt(receiptRecord{receiptKey: receiptKey{k.owner, sequence}, device: k.id})
		return true
	})
}

func (d *devices) removeReceipt(r receiptRecord) {
	d.rows.RemoveRow(receiptRow + r.name())
	for _, key := range r.indexKeys() {
		d.rows.RemoveRow(key)
	}
}

// eachReceipt follows the index rows under the prefix of an incarnation or a tag, in name order. Captured rows have no lookup by
// key, so each receipt is read as the first row of a scan.
func eachReceipt(rows CapturedRows, prefix string, each func(receiptRecord)) {
	_ = rows.Scan(prefix, "", func(key, _ string) bool {
		return rows.Scan(receiptRow+key[len(prefix):], "", func(_, row string) bool {
			each(receiptOf(row))
			return false
		}) == nil
	})
}
