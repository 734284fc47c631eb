package commit

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestGoldenBytes(t *testing.T) {
	var entries [][]byte
	entry := func(c ...Command) []byte {
		for i := range ShareOf(c[0]).Writes { // these entries are of format 5
			ShareOf(c[0]).Writes[i].Delete = false
		}
		entries = append(entries, EncodeEntry(c...))
		return EncodeEntry(c...)[1:]
	}

	for _, encode := range []any{
		func(a Register, b Inquire, c Confirm, d End, e Logged, f Left) []byte { return entry(a, b, c, d, e, f) },
		func(a Finish, b Abort, c Peek, d Settled) []byte {
			a.Counted = false
			a.Hashed = false
			return entry(a, b, c, d)
		},
		func(d Decision) []byte { return entry(d) },
		func(p Prepare) []byte { return entry(p) },
		func(c Conclude) []byte {
			slices.Sort(c.Participants)
			c.Counted = false
			c.Hashed = false
			return entry(c)
		},
		func(h HandIn) []byte {
			for i := range h.Changes {
				h.Changes[i].Opening.Name += crdt.FirstOpening
				h.Changes[i].Group = Group{}
				h.Changes[i].Last += h.Changes[i].After
			}

			h.Changes = append(h.Changes, h.Changes[len(h.Changes)/2:]...)
			return entry(h)
		},
	} {
		decodetest.Golden(t, "Entry", encode, func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV5}, b...)) })
	}

	decodetest.Golden(t, "Entry/deletion", func() []byte { return EncodeEntry(deletion(attempt(1, 2, 1), key("a"), attempt(1, 1, 1)))[1:] },
		func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV6}, b...)) })
	decodetest.Golden(t, "Entry/erasure", func(c Erase) []byte { return EncodeEntry(c)[1:] },
		func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV7}, b...)) })

	decodetest.Golden(t, "Entry/counted", func() []byte {
		return EncodeEntry(Conclude{
			Decision{Attempt: attempt(1, 5, 1)},
			[]int{1},
			Sum{2},
			true,
			false,
		}, Finish{attempt(1, 5, 1), true, Sum{2}, true, false})[1:]
	}, func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV7}, b...)) })

	decodetest.Golden(t, "Entry/hashed", func() []byte {
		return EncodeEntry(Conclude{Decision{Attempt: attempt(1, 5, 1)}, []int{1}, Sum{2}, true, true}, Finish{attempt(1, 5, 1), true, Sum{2}, true, true})[1:]
	}, func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV8}, b...)) })
	decodetest.Golden(t, "Entry/regions", func(a SetRegion, b SetOther, c Import, d Purge) []byte { return EncodeEntry(a, b, c, d, Tidy{})[1:] },
		func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV7}, b...)) })
	decodetest.Golden(t, "Entry/mark", func(c MarkView) []byte { return EncodeEntry(c)[1:] },
		func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV8}, b...)) })
	decodetest.Golden(t, "Entry/republish", func(c Republish) []byte { return EncodeEntry(c)[1:] },
		func(b []byte) ([]Command, error) { return DecodeEntry(append([]byte{formatV8}, b...)) })
	decodetest.Golden(t, "Region", (*Region).body, decodeRegion)
	decodetest.Golden(t, "LoggedEntry", (*loggedEntry).body, decodeLoggedEntry)
	decodetest.Golden(t, "GlobalName", globalName.body, decodeGlobalName)
	decodetest.Golden(t, "Tallies", Tallies.Append, DecodeTallies)
	decodetest.Golden(t, "HandIn/group", func(g Group) []byte {
		c := Change{Opening: Opening{Name: crdt.FirstOpening, Born: 1}, Variable: wire.NewID("k", "v"), Number: 1, Group: g}
		return HandIn{Changes: []Change{c}}.Append(nil)
	}, DecodeHandIn)

	decodetest.Golden(t, "Results", func(rs []Result) []byte { return EncodeResults(rs)[1:] },
		func(b []byte) ([]Result, error) { return DecodeResults(append([]byte{formatV1}, b...)) })
	decodetest.Golden(t, "Tombstone", (*Tombstone).Append, DecodeTombstone)

	decodetest.Golden(t, "DeviceRecord", func() []byte {
		return deviceRecord{deviceKey{id: 7}, device{incarnations: []incarnation{{name: crdt.FirstOpening, bytes: 90, denied: 1}}}, true}.body(nil)
	}, func(b []byte) (r deviceRecord, err error) {
		err = consumeDeviceRecord(b, &r)
		return r, err
	})

	decodetest.Golden(t, "Ties", (*Ties).Append, DecodeTies)
	decodetest.Golden(t, "ListQuery", (*ListQuery).Append, DecodeListQuery)
	decodetest.Golden(t, "ListPage", (*ListPage).Append, DecodeListPage)
	decodetest.Golden(t, "VariableSet", (*variableSet).body, decodeVariableSet)
	decodetest.Golden(t, "VariableSetQueue", (*variableSetQueue).body, decodeVariableSetQueue)
	decodetest.Golden(t, "SetMemberships", (*setMemberships).body, decodeSetMemberships)

	decodetest.Golden(t, "Handed", func(h Handed) []byte {
		for i := range h.Sequences {
			if r := &h.Sequences[i].Receipt; r.Count > 0 {
				r.Folds = []Fold{{1, 3, 7}}
				r.Newest = Fold{4, 9, 20}
			}
		}

		return h.Append(nil)
	}, DecodeHanded)

	// A decoder's error for a damaged entry becomes a result, and so is included in the ledger's hash.
	var said xxh3.Hasher
	for _, b := range entries {
		for i := range b {
			for _, flip := range []byte{1, 2, 3, 4, 6, 7, 8, 16, 24, 64, 128} {
				b[i] ^= flip
				commands, err := DecodeEntry(b)
				if b[0] > formatV5 { // the sum is that of the release whose newest format this is
					commands = nil
					err = fmt.Errorf("commit: entry: %s",
						strings.Replace((&Unknown{Format: int(b[0])}).Error(), fmt.Sprint("up to ", newestFormat), "up to 5", 1))
				}

				fmt.Fprintf(&said, "%x %v", EncodeEntry(commands...), err)
				b[i] ^= flip
			}
		}
	}

	require.Equal(t, "4b8b34077975bc12", fmt.Sprintf("%x", said.Sum64()))
}

// The golden bytes have the records of a snapshot as fields, so that protobuf can read them. Each must be written
// again as it was restored. The second also has a prepare, and a receipt of a variable with a key.
func TestGoldenBytesOfASnapshot(t *testing.T) {
	c := newDepot(t)
	d := write(attempt(1, 2, 1), key("a"), Attempt{}, "v")
	d.Reply = []byte("reply")
	d.HasReply = true
	d.Late = true
	d.Call = attempt(1, 3, 1)
	c.Apply(1, EncodeEntry(Register{c.owner}, Logged{Silo: "a"}))
	c.Apply(2, EncodeEntry(d, Confirm{1, 1}, Logged{"a", 1}, Prepare{write(attempt(1, 4, 1), key("b"), Attempt{}, "w"), 2, Sum{1}},
		Conclude{Decision{Attempt: attempt(1, 5, 1)}, []int{1, 2}, Sum{2}, false, false}))
	c.devices.times.horizon, c.devices.times.skipped = 5, 6
	c.push(HandIn{Device: 7, Shared: true, Changes: []Change{c.open(7).add("x")}})

	retag := func(b []byte, to func(uint64) uint64) (out []byte) {
		for len(b) > 0 {
			tag, n := binary.Uvarint(b)
			body, size := protowire.ConsumeBytes(b[n:])
			out = protowire.AppendBytes(binary.AppendUvarint(out, to(tag)), body)
			b = b[n+size:]
		}

		return out
	}

	golden := func(name, magic string) {
		decodetest.Golden(t, name, func() []byte {
			return retag(snapshotBytes(t, c.Ledger)[len(magic):], func(tag uint64) uint64 { return tag<<3 | 2 })
		}, func(b []byte) (same bool, _ error) {
			b = append([]byte(magic), retag(b, func(tag uint64) uint64 { return tag >> 3 })...)
			l := deviceLedger()
			err := l.Restore(bytes.NewReader(b))
			return bytes.Equal(b, snapshotBytes(t, l)), err
		})
	}

	golden("Snapshot", snapshotMagicTwoPhase)
	c.Apply(c.Pos()+1, EncodeEntry(Conclude{Decision{Attempt: attempt(1, 6, 1)}, []int{2}, Sum{3}, true, false}))
	golden("Snapshot/tallies", snapshotMagicTally)
	c.Apply(c.Pos()+1, EncodeEntry(SetRegion{Name: "eu", Cluster: "c", Families: []string{"g"}, Others: []string{"us", "asia"}}, Import{
		From:    RegionID{"us", "d", "d", 1},
		Entries: []GlobalEntry{{Serial: Serial{9, 1, 2}, Changes: []GlobalChange{{Variable: wire.NewID("g", "k"), Delta: []byte("delta")}}}},
	}))

	golden("Snapshot/region", snapshotMagicRegion)
	c.Apply(c.Pos()+1, EncodeEntry(Conclude{Decision{Attempt: attempt(1, 7, 1)}, []int{2}, Sum{4}, true, true}))
	golden("Snapshot/hashes", snapshotMagicRegion)
}
