package view

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
)

// A pool is a set of kinds that the same members host, with one array of slots for them all: see Table. Registry.Apply calls
// assignSlots for each new view. assignSlots splits pools whose kinds now have different hosts (regroupPools), computes the targets
// (placement.go), gives free slots to their targets (acquire), and joins pools that have the same hosts again (merge).
// Earlier tables share the pools, so a changed pool is always a copy.
//
// A pool has one row for each slot. The row names the member that serves the slot now (its holder), the member that should (its
// target), and the holder's fencing token. To seal a slot is to stop starting turns in it.

// scratchRows holds scratch copies of rows for assignSlots. Most commands change no row, and then nothing is allocated for the rows.
var scratchRows = sync.Pool{New: func() any { return new([Slots]row) }}

// assignSlots updates the pools, targets and holders of t to match its members. It is called once for each entry that changed members
// or rows, while t is still being built. Unless membersChanged is set, the targets are kept, so the targets set by a Steer last
// until the next membership change.
//
// With one ledger, the pools that are placed with the ledger go to the silo whose member number is leader, if it is suitable for
// them. If leader is 0, the silo is chosen for the first of those pools.
func (g *Registry) assignSlots(t *Table, membersChanged bool, leader memberNumber) {
	hosts := t.hostsByKind()
	if membersChanged {
		t.pools = g.regroupPools(t.pools, hosts)
		t.forgetRelocations(hosts)
	} else {
		t.pools = slices.Clone(t.pools)
	}

	rows := scratchRows.Get().(*[Slots]row)
	defer scratchRows.Put(rows)

	for i, p := range t.pools {
		*rows = *p.rows
		if membersChanged {
			if t.WithLedger(p.kinds[0]) {
				leader = t.placeWithLedger(rows, p.kinds[0], leader)
			} else {
				place(rows, candidates(t.Members, p.kinds[0]))
			}

			for _, earlier := range t.pools[:i] {
				if hosts[earlier.kinds[0]] == hosts[p.kinds[0]] { // the same hosts get the same targets, so that merge can join the two
					for slot := range rows {
						rows[slot].target = earlier.rows[slot].target
					}
					break
				}
			}
		}

		t.acquire(rows)
		if *rows != *p.rows {
			changed := *rows
			t.pools[i] = &pool{p.id, p.kinds, &changed}
		}
	}

	t.pools = g.merge(t.pools, hosts)
}

// acquire gives each row that no live member holds to its target, under the number of this view. A Release has set the holder to
// 0, and a removal has made the holder dead. So no slot is taken from a holder that may still serve it.
func (t *Table) acquire(rows *[Slots]row) {
	var alive []memberNumber
	for i := range t.Members {
		if m := &t.Members[i]; m.Alive() {
			alive = append(alive, m.memberNumber)
		}
	}

	for i := range rows {
		r := &rows[i]
		if r.holder != 0 && !slices.Contains(alive, r.holder) {
			r.holder = 0
		}
		if r.holder == 0 && r.target != 0 {
			r.holder = r.target
			r.token = t.Number
		}
	}
}

// hostsByKind returns, for each kind, a string that encodes the set of live members that host it. Equal sets have equal strings.
// Kinds that are placed with their ledgers get different strings, and therefore separate pools. So do the kinds of each Relocate.
func (t *Table) hostsByKind() map[string]string {
	hosts := map[string][]byte{}
	for _, m := range t.Members {
		if m.Alive() {
			for _, k := range m.Kinds {
				hosts[k] = binary.BigEndian.AppendUint32(hosts[k], uint32(m.memberNumber))
			}
		}
	}

	sets := make(map[string]string, len(hosts))
	for k, b := range hosts {
		if t.WithLedger(k) {
			b = append(b, 0)
		}
		if since := t.Relocation(k).Since; since != 0 {
			b = binary.BigEndian.AppendUint64(append(b, 0, 0), since) // the padding keeps it from looking like member numbers
		}

		sets[k] = string(b)
	}

	return sets
}

func candidates(members []Member, kind string) (hosts []candidate) {
	for i := range members {
		if m := &members[i]; m.canTake(kind) {
			hosts = append(hosts, candidate{m.memberNumber, seedOf(m.ID)})
		}
	}

	return hosts
}

// regroupPools splits the pools whose kinds no longer have the same hosts, and drops kinds that nobody hosts. A new kind goes to
// the pool with the same hosts, or to a new pool.
//
// The parts of a split pool get new ids, and start with its rows. A Release that is still in flight names the old id, and so has
// no effect. The holder seals the slot again in each part, and releases it there.
func (g *Registry) regroupPools(old []*pool, hosts map[string]string) (pools []*pool) {
	known := map[string]bool{}
	for _, p := range old {
		parts := map[string][]string{} // the kinds, grouped by their set of hosts
		for _, k := range p.kinds {
			known[k] = true
			if set, ok := hosts[k]; ok {
				parts[set] = append(parts[set], k)
			}
		}

		for _, set := range slices.Sorted(maps.Keys(parts)) {
			part := &pool{p.id, parts[set], p.rows}
			if len(parts) > 1 {
				part.id = g.newPoolID()
			}
			pools = append(pools, part)
		}
	}

	sortPools(pools)
	for _, k := range slices.Sorted(maps.Keys(hosts)) {
		if known[k] {
			continue
		}

		i := slices.IndexFunc(pools, func(p *pool) bool { return hosts[p.kinds[0]] == hosts[k] })
		if i < 0 {
			pools = append(pools, &pool{g.newPoolID(), []string{k}, new([Slots]row)})
			continue
		}

		p := pools[i]
		pools[i] = &pool{p.id, slices.Sorted(slices.Values(append(slices.Clone(p.kinds), k))), p.rows}
	}

	return pools
}

// merge joins pools that have the same hosts, once their slots have the same holders and none is moving. Each slot gets the
// greater of its two tokens, so no fence has seen a greater one. See [raisedTokens] for the activations under the lesser token.
func (g *Registry) merge(pools []*pool, hosts map[string]string) []*pool {
	bySet := map[string]*pool{}
	merged := pools[:0:0]
	for _, p := range pools {
		set := hosts[p.kinds[0]]
		first := bySet[set]
		if first == nil || !mergeable(first.rows, p.rows) {
			if first == nil {
				bySet[set] = p
			}
			merged = append(merged, p)
			continue
		}

		rows := *first.rows
		for i := range rows {
			rows[i].token = max(rows[i].token, p.rows[i].token)
		}

		combined := &pool{g.newPoolID(), slices.Sorted(slices.Values(append(slices.Clone(first.kinds), p.kinds...))), &rows}
		merged = append(slices.DeleteFunc(merged, func(p *pool) bool { return p == first }), combined)
		bySet[set] = combined
	}

	sortPools(merged)
	return merged
}

func mergeable(a, b *[Slots]row) bool {
	for i := range a {
		if a[i].holder != b[i].holder || a[i].holder != a[i].target || b[i].holder != b[i].target {
			return false
		}
	}

	return true
}

func (g *Registry) newPoolID() uint64 {
	g.lastPoolID++
	return g.lastPoolID
}

func sortPools(pools []*pool) {
	slices.SortFunc(pools, func(a, b *pool) int { return Place{Pool: a.id}.compare(Place{Pool: b.id}) })
}
