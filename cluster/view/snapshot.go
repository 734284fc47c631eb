package view

import (
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file encodes a Table for clients and tools, and the whole Registry for snapshots of the membership log. The encoders
// (put…) and decoders (consume…) are generated, in format_gen.go. A decoded table is checked, and then indexed like one that the
// Registry has built.
//
// A pool is a set of kinds that the same members host, and has one row for each slot. The row names the member that serves the
// slot now (its holder), the member that should (its target), and the holder's fencing token.

// maxSnapshot is the maximum size of a snapshot that is read, in bytes.
const maxSnapshot = 64 << 20

// maxListed is the maximum number of members in a table, including dead ones.
const maxListed = maxMembers + maxDead + maxVoters

// Append appends the table's encoding to b, for clients and tools: about 16 KiB for each pool. Equal tables produce equal bytes.
func (t *Table) Append(b []byte) []byte { return putTable(append(b, formatV1), t) }

func appendRows(b []byte, n protowire.Number, rows *[Slots]row) []byte {
	packed := make([]byte, 0, 4*Slots)
	for _, r := range rows {
		packed = protowire.AppendVarint(packed, uint64(r.holder))
		packed = protowire.AppendVarint(packed, uint64(r.target))
		packed = protowire.AppendVarint(packed, r.token)
	}

	return appendMessage(b, n, packed)
}

// DecodeTable is the inverse of [Table.Append]. It also accepts tables from later builds, and skips their new fields. It
// allocates in proportion to the length of b, and does not retain b. Errors match [ErrMalformed].
func DecodeTable(b []byte) (*Table, error) { return decodeKnown(b, tableSchema, decodeTable) }

func decodeTable(b []byte) (*Table, error) {
	t := &Table{}
	if err := decodeMessage("table", b, func(b []byte) error { return consumeTable(b, t) }, func() []byte { return t.Append(nil) }); err != nil {
		return nil, err
	}

	t.index()
	return t, nil
}

func decodeRows(f wire.Field) (*[Slots]row, error) {
	_, b := f.Raw()
	if len(b) < 3*Slots {
		return nil, f.Errorf("%d bytes are too few for %d slots", len(b), Slots)
	}

	rows := new([Slots]row)
	for i := range rows {
		var v [3]uint64
		for j := range v {
			var n int
			v[j], n = protowire.ConsumeVarint(b)
			if n < 0 {
				return nil, f.Errorf("slot %d is cut off", i)
			}

			b = b[n:]
		}

		rows[i] = row{memberNumber(v[0]), memberNumber(v[1]), v[2]} // a member number that is truncated here fails the later check for the canonical encoding
	}

	if len(b) > 0 {
		return nil, f.Errorf("%d bytes after the last slot", len(b))
	}

	return rows, nil
}

// check rejects a decoded table that no log could have produced. The code that uses tables relies on these invariants.
func (t *Table) check() error {
	alive := map[memberNumber]bool{0: true}
	used := map[memberNumber]bool{0: true}
	for i, m := range t.Members {
		if i > 0 && t.Members[i-1].ID >= m.ID {
			return fmt.Errorf("members are not sorted at %s", m.ID)
		}
		if m.State == 0 || used[m.memberNumber] {
			return fmt.Errorf("member %s has no state, or no member number of its own", m.ID)
		}

		used[m.memberNumber], alive[m.memberNumber] = true, m.Alive()
	}

	kinds := map[string]bool{}
	for i, p := range t.pools {
		if i > 0 && t.pools[i-1].id >= p.id || p.id == 0 {
			return fmt.Errorf("pools are not sorted at %d", p.id)
		}
		if len(p.kinds) == 0 || !slices.IsSorted(p.kinds) || p.rows == nil {
			return fmt.Errorf("pool %d has no kinds, no rows, or is not sorted", p.id)
		}

		for _, k := range p.kinds {
			if kinds[k] || len(k) > maxName {
				return fmt.Errorf("kind %.40q is in two pools, or too long", k)
			}
			kinds[k] = true
		}

		for slot, r := range p.rows {
			if !alive[r.holder] || !alive[r.target] || r.token > t.Number {
				return fmt.Errorf("slot %d of pool %d belongs to a silo that is gone, or to a later membership", slot, p.id)
			}
		}
	}

	return t.checkRelocations()
}

// snapshot is the state of a registry.
type snapshot struct {
	table         []byte       `pb:"1"` // the byte 1, followed by a Table
	memberNumbers memberNumber `pb:"2"` // how many have been assigned so far
	pools         uint64       `pb:"3"` // the number of pools created so far
	renewed       []Renewal    `pb:"4,limit=maxListed"`
	absent        []Absence    `pb:"5,limit=MaxAbsent"`
}

// Snapshot encodes the state for [Registry.Restore]. Equal states produce equal bytes.
func (g *Registry) Snapshot() []byte {
	return putSnapshot([]byte{formatV1}, &snapshot{g.table.Append(nil), g.lastMemberNumber, g.lastPoolID, g.Current().Renewed, g.absences})
}

// Restore replaces the whole state with one that Snapshot returned. On an error it leaves the state unchanged. Errors caused by
// invalid bytes match [ErrMalformed].
func (g *Registry) Restore(r io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(r, maxSnapshot+1))
	if err != nil {
		return fmt.Errorf("membership: reading a snapshot: %w", err)
	}
	if len(b) == 0 || len(b) > maxSnapshot || b[0] != formatV1 {
		return fmt.Errorf("membership: snapshot: %w: of %d bytes, or not of a format that this version knows", ErrMalformed, len(b))
	}

	next, err := decodeKnown(b, snapshotSchema, decodeSnapshot)
	if err != nil {
		return err
	}

	*g = *next
	return nil
}

// decodeSnapshot, like decodeTable, encodes the result again and requires the same bytes (decodeMessage). If that fails,
// decodeKnown tries once more without the fields of later builds (unknown_fields.go).
func decodeSnapshot(b []byte) (*Registry, error) {
	next := NewRegistry()
	return next, decodeMessage("snapshot", b, next.decode, next.Snapshot)
}

// decode fills a new registry from an encoded snapshot.
func (g *Registry) decode(b []byte) (err error) {
	var s snapshot
	if err := consumeSnapshot(b, &s); err != nil {
		return err
	}

	g.lastMemberNumber = s.memberNumbers
	g.lastPoolID = s.pools
	g.absences = s.absent
	g.table, err = DecodeTable(s.table)
	if err != nil {
		return err
	}

	for _, m := range g.table.Members {
		if m.memberNumber > g.lastMemberNumber {
			return fmt.Errorf("member %s has a member number that was never assigned", m.ID)
		}

		if m.Alive() {
			g.lastRenewals[m.ID] = 0
		}
	}

	for _, p := range g.table.pools {
		if p.id > g.lastPoolID {
			return fmt.Errorf("pool %d was never created", p.id)
		}
	}

	for _, r := range s.renewed {
		if _, ok := g.table.Has(r.Run); !ok {
			return fmt.Errorf("%v is not a member", r.Run)
		}
		g.lastRenewals[r.Run.ID] = r.Mark
	}

	return nil
}
