package ledgerdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A key consists of its table in one byte, the kind, the grain's key, and the state's number in four bytes, big-endian. In each
// string, a zero byte is escaped as 00 FF, and 00 01 marks the end. So the keys of a table sort in the order of
// commit.StateKey.Compare, as in backups.
//
// A value consists of its version, encoded as three varints (client, sequence and attempt), followed by its bytes.
const (
	// Reminders have a table of their own, so that a silo finds them without reading other states.
	reminderTable = 'r'
	stateTable    = 's'
	// The rows of lists have the keys and values that the ledger gives them.
	rowTable = 'l'

	zeroByte  = "\x00"
	zeroInKey = "\x00\xff"
	textEnd   = "\x00\x01"
)

var errCorruptRecord = errors.New("a record is not what was written")

func tableOf(k commit.StateKey) byte {
	if k.State == wire.ReminderState {
		return reminderTable
	}
	return stateTable
}

func appendText(b []byte, text string) []byte {
	return append(append(b, strings.ReplaceAll(text, zeroByte, zeroInKey)...), textEnd...)
}

// appendGrain appends the prefix that all keys of a grain in a table share.
func appendGrain(b []byte, table byte, kind, key string) []byte {
	return appendText(appendText(append(b, table), kind), key)
}

func appendKey(b []byte, k commit.StateKey) []byte {
	return binary.BigEndian.AppendUint32(appendGrain(b, tableOf(k), k.Grain.Kind(), k.Grain.Key()), k.State)
}

func rowKey(key string) []byte { return append([]byte{rowTable}, key...) }

// afterRows returns the smallest key after all rows with a prefix.
func afterRows(prefix string) []byte {
	b := rowKey(prefix)
	for b[len(b)-1] == 0xff {
		b = b[:len(b)-1]
	}

	b[len(b)-1]++
	return b
}

func decodeKey(b []byte) (commit.StateKey, error) {
	kind, rest, _ := strings.Cut(string(b[1:]), textEnd)
	key, number, _ := strings.Cut(rest, textEnd)
	if len(number) != 4 {
		return commit.StateKey{}, errCorruptRecord
	}

	grain := wire.NewID(strings.ReplaceAll(kind, zeroInKey, zeroByte), strings.ReplaceAll(key, zeroInKey, zeroByte))
	return commit.StateKey{Grain: grain, State: binary.BigEndian.Uint32(b[len(b)-4:])}, nil
}

func appendValue(b []byte, v commit.Value) []byte {
	for _, n := range [...]uint64{v.Version.ID.Client, v.Version.ID.Seq, uint64(v.Version.N)} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, v.Bytes...)
}

// decodeValue decodes a value. The result does not alias b.
func decodeValue(b []byte) (v commit.Value, _ error) {
	var version [3]uint64
	for i := range version {
		var n int
		version[i], n = binary.Uvarint(b)
		if n <= 0 {
			return v, errCorruptRecord
		}

		b = b[n:]
	}

	if len(b) > 0 {
		v.Bytes = bytes.Clone(b)
	}

	v.Version = commit.Attempt{ID: commit.ID{Client: version[0], Seq: version[1]}, N: uint32(version[2])}
	return v, nil
}
