package view

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Table is one numbered view: the members, and the holder of each slot. It is immutable. Every node derives the same tables from
// the same log.
//
// Slots belong to a pool, which is a set of kinds that the same members host. A cluster whose silos all host every kind has one
// pool. A kind that only some silos host shares a pool with all other kinds that exactly those silos host, and that pool's slots
// are distributed among those silos alone. So the same rule guarantees a single activation for grains of any kind: the grain's
// slot in its pool has one holder, which changes only through the log. (Searching from a slot's holder for the next member that
// hosts the kind would need no extra rows, but the result of that search could change with the membership, without any release.)
//
//pb:options check=.check
type Table struct {
	Number  uint64   `pb:"1"`
	Members []Member `pb:"2,limit=maxListed"` // sorted by ID, including the dead members that are still listed

	ledgerPlacement bool `pb:"4,always=off"` // Gather is logged, so kinds may be placed with their ledgers

	relocations []Relocation `pb:"5,limit=maxKinds"` // sorted by kind

	pools          []*pool `pb:"3"` // sorted by id
	kinds          map[string]*pool
	memberNumbers  map[memberNumber]int // the index in Members of each live member
	storageMembers []storageMember      // the members that store variables, sorted by ID

	groupings map[string]wire.Grouping // by kind, for the kinds that have a grouping

	onlyDisksVote bool // see voters_diskless.go

	zoned           bool
	storageByZone   [][]storageMember // the members that store variables, grouped by zone; nil unless zoned
	storageInZoneOf [][]storageMember // by index in Members: the element of storageByZone for that member's zone
}

// pool holds the slots of a set of kinds. It is immutable once its table is built.
type pool struct {
	id    uint64      `pb:"1"`
	kinds []string    `pb:"2"`                               // sorted
	rows  *[Slots]row `pb:"3,put=appendRows,get=decodeRows"` // encoded as three varints each: the member numbers of holder and target, and the token
}

// row is one slot of a pool.
type row struct {
	holder, target memberNumber // 0 if there is none
	token          uint64
}

// Place identifies one slot of one pool.
type Place struct {
	Pool uint64
	Slot int
}

func (p Place) String() string { return fmt.Sprintf("%d/%d", p.Pool, p.Slot) }

func (p Place) compare(o Place) int {
	return cmp.Or(cmp.Compare(p.Pool, o.Pool), cmp.Compare(p.Slot, o.Slot))
}

// Row describes one slot in a view.
type Row struct {
	Place
	// Holder is the only incarnation that may serve the slot. It is the zero Run while no incarnation can.
	Holder Run
	// Token is the slot's fencing token: the number of the view in which the holder acquired the slot. It only grows.
	Token uint64
	// Target is the incarnation that should hold the slot. The holder releases the slot when the target is another incarnation.
	Target Run
}

// Member returns the newest incarnation of a store.
func (t *Table) Member(id SiloID) (Member, bool) {
	i, ok := t.find(id)
	if !ok {
		return Member{}, false
	}
	return t.Members[i], true
}

func (t *Table) find(id SiloID) (int, bool) {
	return slices.BinarySearchFunc(t.Members, id, func(m Member, id SiloID) int { return cmp.Compare(m.ID, id) })
}

// Has returns the member for an incarnation, if that incarnation is alive.
func (t *Table) Has(r Run) (Member, bool) {
	m, ok := t.Member(r.ID)
	if !ok || m.Run != r || !m.Alive() {
		return Member{}, false
	}
	return m, true
}

// Living lists the live members, sorted by ID.
func (t *Table) Living() []Member {
	return slices.DeleteFunc(slices.Clone(t.Members), func(m Member) bool { return !m.Alive() })
}

// Of returns the row of a grain, an operator or a process, or false if no member hosts its kind. It costs two map lookups and
// allocates nothing.
func (t *Table) Of(id wire.ID) (Row, bool) { return t.OfSlot(id.Kind(), t.Slot(id)) }

// OfSlot is like Of, but takes the slot instead of computing it from an id.
func (t *Table) OfSlot(kind string, slot int) (Row, bool) {
	p := t.kinds[kind]
	if p == nil {
		return Row{}, false
	}
	return t.row(p, slot), true
}

// HeldBy returns the slots of a kind that a silo holds, and the newest of their tokens.
func (t *Table) HeldBy(kind string, silo SiloID) (held SlotSet, newestToken uint64) {
	p := t.kinds[kind]
	m, isMember := t.Member(silo)
	if p == nil || !isMember || !m.Alive() {
		return held, 0
	}

	held = SlotsWhere(func(slot int) bool {
		r := &p.rows[slot]
		if r.holder != m.memberNumber {
			return false
		}

		newestToken = max(newestToken, r.token)
		return true
	})

	return held, newestToken
}

// RowIndex finds a row in a list by a kind and a slot.
type RowIndex struct {
	table   *Table
	indexes map[Place]int
}

// IndexRows returns an index of rows, for the pools of this table.
func (t *Table) IndexRows(rows []Row) RowIndex {
	indexes := make(map[Place]int, len(rows))
	for i, row := range rows {
		indexes[row.Place] = i
	}

	return RowIndex{table: t, indexes: indexes}
}

// Find returns the position of the row that has a slot of a kind, or false if the list lacks it.
func (x RowIndex) Find(kind string, slot int) (int, bool) {
	p := x.table.kinds[kind]
	if p == nil {
		return 0, false
	}

	i, found := x.indexes[Place{p.id, slot}]
	return i, found
}

// Owner returns the member that holds the slot of a grain, an operator or a process, or false if the slot has no holder.
func (t *Table) Owner(id wire.ID) (Member, bool) { return t.OwnerOfSlot(id.Kind(), t.Slot(id)) }

// OwnerOfSlot is like Owner, but takes the slot instead of computing it from an id.
func (t *Table) OwnerOfSlot(kind string, slot int) (Member, bool) {
	p := t.kinds[kind]
	if p == nil {
		return Member{}, false
	}

	i, ok := t.memberNumbers[p.rows[slot].holder]
	if !ok {
		return Member{}, false
	}

	return t.Members[i], true
}

// At returns the member at an address. If several members have had that address, it prefers the live one.
func (t *Table) At(addr string) (found Member, ok bool) {
	for _, m := range t.Members {
		if m.Addr == addr && (!ok || m.Alive()) {
			found = m
			ok = true
		}
	}

	return found, ok
}

// Row returns the row at a place, or false if the pool does not exist or no longer exists.
func (t *Table) Row(place Place) (Row, bool) {
	p := t.pool(place.Pool)
	if p == nil || place.Slot < 0 || place.Slot >= Slots {
		return Row{}, false
	}
	return t.row(p, place.Slot), true
}

func (t *Table) pool(id uint64) *pool {
	i, ok := slices.BinarySearchFunc(t.pools, id, func(p *pool, id uint64) int { return cmp.Compare(p.id, id) })
	if !ok {
		return nil
	}
	return t.pools[i]
}

func (t *Table) row(p *pool, slot int) Row {
	r := &p.rows[slot]
	return Row{Place{p.id, slot}, t.run(r.holder), r.token, t.run(r.target)}
}

func (t *Table) run(s memberNumber) Run {
	i, ok := t.memberNumbers[s]
	if !ok {
		return Run{}
	}
	return t.Members[i].Run
}

// Rows calls f with every row, by pool and slot, until f returns false.
func (t *Table) Rows(f func(Row) bool) {
	for _, p := range t.pools {
		for slot := range Slots {
			if !f(t.row(p, slot)) {
				return
			}
		}
	}
}

// Settled reports whether every slot is held by its target.
func (t *Table) Settled() bool {
	for _, p := range t.pools {
		for i := range p.rows {
			if p.rows[i].holder == 0 || p.rows[i].holder != p.rows[i].target {
				return false
			}
		}
	}

	return true
}

// Pools returns the number of pools, which are the groups of kinds that different sets of members host.
func (t *Table) Pools() int { return len(t.pools) }

// Kinds lists the kinds of a pool, sorted. The caller must not modify the result.
func (t *Table) Kinds(pool uint64) []string {
	if p := t.pool(pool); p != nil {
		return p.kinds
	}
	return nil
}

// Held counts the slots that an incarnation holds, over all pools, and how many of them are to move away.
func (t *Table) Held(r Run) (held, moving int) {
	m, ok := t.Has(r)
	if !ok {
		return 0, 0
	}

	for _, p := range t.pools {
		for i := range p.rows {
			if p.rows[i].holder == m.memberNumber {
				held++
				if p.rows[i].target != m.memberNumber {
					moving++
				}
			}
		}
	}

	return held, moving
}

// index builds the lookup fields from Members and pools. It is the last step of building or decoding a table.
func (t *Table) index() {
	t.memberNumbers = make(map[memberNumber]int, len(t.Members))
	for i := range t.Members {
		if t.Members[i].Alive() {
			t.memberNumbers[t.Members[i].memberNumber] = i
		}
	}

	t.kinds = map[string]*pool{}
	for _, p := range t.pools {
		for _, k := range p.kinds {
			t.kinds[k] = p
		}
	}

	t.storageMembers = nil
	for i := range t.Members {
		if m := &t.Members[i]; m.Keeps() { // the member stores variables
			t.storageMembers = append(t.storageMembers, storageMember{seedOf(m.ID), i})
		}
	}

	t.indexZones()
	t.indexDisks()
	t.indexGroupings()
}

// Diff describes the differences between two views.
type Diff struct {
	From, To uint64
	// Members lists the members that are new or changed, as they appear in the newer view.
	Members []Member
	// Moved lists the rows whose holder or token has changed, as they appear in the newer view.
	Moved []Row
	// Gone lists the stores that the newer view no longer includes.
	Gone []SiloID
}

// DiffOf compares two views; old may be nil. It costs one pass over the rows of the pools that are not
// shared by both.
func DiffOf(old, t *Table) Diff {
	if old == nil {
		old = &Table{}
	}

	d := Diff{From: old.Number, To: t.Number}
	for _, m := range t.Members {
		if previous, ok := old.Member(m.ID); !ok || !sameMember(previous, m) {
			d.Members = append(d.Members, m)
		}
	}

	for _, m := range old.Members {
		if _, ok := t.find(m.ID); !ok {
			d.Gone = append(d.Gone, m.ID)
		}
	}

	for _, p := range t.pools {
		// Find the old pool by a kind, because a split or a merge changes the id. Shared rows have not changed.
		previous := old.kinds[p.kinds[0]]
		if previous != nil && previous.rows == p.rows {
			continue
		}

		for slot := range p.rows {
			if previous == nil || previous.rows[slot].holder != p.rows[slot].holder || previous.rows[slot].token != p.rows[slot].token {
				d.Moved = append(d.Moved, t.row(p, slot))
			}
		}
	}

	return d
}

func sameMember(a, b Member) bool {
	return a.Run == b.Run && a.State == b.State && a.Addr == b.Addr && a.Voter == b.Voter && a.Since == b.Since &&
		slices.Equal(a.Kinds, b.Kinds) && slices.Equal(a.Labels, b.Labels) && slices.Equal(a.Versions, b.Versions)
}

// String returns the view's number and members, for logs.
func (t *Table) String() string {
	b := fmt.Appendf(nil, "view %d:", t.Number)
	for _, m := range t.Members {
		b = fmt.Appendf(b, " %v %v", m.Run, m.State)
	}
	return string(b)
}
