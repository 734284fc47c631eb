package replica

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the first step of an anti-entropy pass: finding the kinds that differ between two nodes. For each kind and neighbour, a
// node keeps the sum of the state hashes of the variables that the two share. A change takes its variable out of the sums
// (uncount). The next comparison hashes it, and adds it again (count). One side sends its sums (askTotals), and the other
// names the kinds that differ (onTotals). So idle nodes compare everything with one small message, however many variables
// they have.
//
// The replica peers of a variable are the neighbouring nodes that hold it too, as Config.Shares reports. A variable's id hash is
// the hash of its kind and key. A variable is unloaded while only its key and hash are in memory.

// kind holds the variables of one kind.
type kind struct {
	name         string
	index        index
	generation   uint64  // changes with the answers of Shares about this kind
	replicaPeers []*peer // the last list of replica peers that a variable got; the next variable may reuse it, so it is never modified

	sums      map[*peer]uint64 // over the counted variables that are shared with each neighbour
	uncounted int              // how many variables are not in sums with their current state
	changed   []*entry         // the uncounted variables that Machine.total has to count again; incomplete if there are many, see maxChanged
	evicted   int              // how many of changed are evicted
}

// kind.changed holds at most maxChanged variables, or 1/32 of the kind's variables if that is more. If more variables
// have changed, the kind's sums are unknown, and a pass goes through all its variables.
const maxChanged = 1 << 10

func newKind(name string) *kind {
	k := &kind{name: name, index: newIndex(), generation: 1, sums: map[*peer]uint64{}}
	k.index.unloadedKind = k
	return k
}

func (k *kind) id(r unloaded) wire.ID { return wire.NewID(k.name, string(r.key)) }

// sharingChanged records that Config.Shares may now answer differently for this kind. It visits no variable: the new generation
// invalidates entry.counted, entry.replicaPeers and bucket.counted.
func (k *kind) sharingChanged() {
	k.generation++
	clear(k.sums)
	k.uncounted = k.index.len
}

// changed records that the state of a variable may have changed.
func (m *Machine) changed(e *entry) {
	e.hashed = false
	if m.uncount(e) {
		e.kind.noteChanged(e)
	}
}

// uncount takes a variable's state out of the sums, and reports whether it was in them.
func (m *Machine) uncount(e *entry) bool {
	if !e.counted || e.generation != e.kind.generation {
		return false
	}

	e.counted = false
	e.kind.uncounted++

	for _, p := range e.replicaPeers {
		e.kind.sums[p] -= summand(e.idHash, e.hash)
	}

	return true
}

// noteChanged adds an uncounted variable to kind.changed for the next call of total, unless the list is full. entry.inChangedList
// prevents duplicates.
func (k *kind) noteChanged(e *entry) {
	if !e.inChangedList && len(k.changed) < max(maxChanged, k.index.len/32) { // a pass over all would cost far more
		e.inChangedList = true
		k.changed = append(k.changed, e)
	}
}

// noteEvicted releases the evicted variables in kind.changed, once they are many. On a node without neighbours, total is never
// called, so nothing else would release them.
func (k *kind) noteEvicted(e *entry) {
	if !e.inChangedList {
		return
	}

	k.evicted++
	if k.evicted > len(k.changed)/2 {
		k.changed = slices.DeleteFunc(k.changed, func(e *entry) bool { return e.evicted })
		k.evicted = 0
	}
}

// summand returns a variable's contribution to the sums. A variable in its empty state counts as absent.
func summand(idHash, hash uint64) uint64 {
	if hash == 0 {
		return 0
	}
	return mix(idHash, hash)
}

// hash returns the hash of a variable's state.
func (m *Machine) hash(e *entry) uint64 {
	if !e.hashed { // then it is in no sum
		e.hashed = true
		if faults.Compiled && m.hooks.hash != nil {
			e.hash = m.hooks.hash(e.object)
		} else {
			e.hash = e.object.Hash()
		}
	}

	return e.hash
}

// count adds a variable's state to the sums of its kind, unless it is in them.
func (m *Machine) count(e *entry) {
	m.hash(e)
	replicaPeers := m.replicaPeersOf(e)
	if e.counted {
		return
	}

	e.counted = true
	e.kind.uncounted--

	for _, p := range replicaPeers {
		e.kind.sums[p] += summand(e.idHash, e.hash)
	}
}

// total returns the sum over the variables of a kind that are shared with p. known is false if too many variables have changed to
// compute it.
func (m *Machine) total(k *kind, p *peer) (sum uint64, known bool) {
	// If kind.changed lacks some uncounted variables, a pass counts all. The list is emptied then too, to collect that pass's
	// changes.
	complete := k.uncounted <= len(k.changed)
	for i, e := range k.changed {
		e.inChangedList = false
		if complete && !e.evicted {
			m.count(e)
		}
		k.changed[i] = nil
	}

	k.changed = k.changed[:0]
	k.evicted = 0
	return k.sums[p], k.uncounted == 0
}

// replicaPeersOf returns the neighbours that hold the variable, too. It asks Config.Shares once in each generation. It then also
// clears entry.counted, because the sums were cleared when that generation began.
func (m *Machine) replicaPeersOf(e *entry) []*peer {
	if e.generation != e.kind.generation {
		e.generation = e.kind.generation
		e.counted = false
		replicaPeers := make([]*peer, 0, 8)
		for _, p := range m.sortedPeers {
			if m.cfg.Shares(e.key, p.id) {
				replicaPeers = append(replicaPeers, p)
			}
		}

		if !slices.Equal(replicaPeers, e.kind.replicaPeers) {
			e.kind.replicaPeers = append([]*peer(nil), replicaPeers...)
		}

		e.replicaPeers = e.kind.replicaPeers
	}

	return e.replicaPeers
}

func (m *Machine) shares(e *entry, p *peer) bool { return slices.Contains(m.replicaPeersOf(e), p) }

// askTotals sends the sums of the kinds that a pass covers: those in pass.only, or all if that is empty. Kinds without a valid
// sum go into pass.unknown, and are compared whatever the answer says.
func (m *Machine) askTotals(p *peer) {
	ps := &p.pass
	t := &totals{id: ps.request, only: len(ps.only) > 0}
	for name, k := range m.kinds {
		if t.only && !slices.Contains(ps.only, name) {
			continue
		}

		if sum, known := m.total(k, p); known {
			t.kinds = append(t.kinds, kindSum{name, sum})
		} else if !slices.Contains(ps.unknown, name) {
			ps.unknown = append(ps.unknown, name)
		}
	}

	// The neighbour may have variables of a kind that is unknown here. The sum of such a kind is 0.
	for _, name := range ps.only {
		if m.kinds[name] == nil {
			t.kinds = append(t.kinds, kindSum{kind: name})
		}
	}

	slices.SortFunc(t.kinds, func(a, b kindSum) int { return cmp.Compare(a.kind, b.kind) })
	m.send(p, message{totals: t})
}

// onTotals answers with the kinds that may differ.
func (m *Machine) onTotals(p *peer, t *totals) {
	if m.cfg.Fetching(p.id) {
		return // the neighbour will ask again
	}

	p.pass.wait = 0 // this node's requests may have been ignored while the neighbour was fetching, so repeat an open one at once
	m.yieldToPeerPass(p)
	answer := &totalsReply{id: t.id}
	isNamed := map[string]bool{}
	for _, peerSum := range t.kinds {
		isNamed[peerSum.kind] = true
		var sum uint64
		known := true
		if k := m.kinds[peerSum.kind]; k != nil {
			sum, known = m.total(k, p)
		}
		if !known || sum != peerSum.sum {
			answer.kinds = append(answer.kinds, peerSum.kind)
		}
	}

	for name, k := range m.kinds {
		// The remaining kinds are those that the neighbour has not named in a request about all kinds.
		if t.only || isNamed[name] {
			continue
		}

		if sum, known := m.total(k, p); !known || sum != 0 {
			answer.kinds = append(answer.kinds, name)
		}
	}

	slices.Sort(answer.kinds)
	m.send(p, message{totalsReply: answer})
}

// onTotalsReply handles the answer to askTotals. The pass continues with the kinds that may differ, one after the other.
func (m *Machine) onTotalsReply(p *peer, u *totalsReply) {
	ps := &p.pass
	// Ignore an answer that is late or a duplicate.
	if ps.request == 0 || u.id != ps.request || ps.kindsAnswered {
		return
	}

	ps.request = 0
	ps.kindsAnswered = true
	ps.todo = append(ps.unknown, u.kinds...)
	slices.Sort(ps.todo)
	ps.todo = slices.Compact(ps.todo)
	ps.allCompared = len(ps.todo) == 0 // nothing is left to compare
}

// scope returns the variables of a kind. For "" it returns those of all kinds, without the unloaded ones.
func (m *Machine) scope(kind string) *index {
	if kind == "" {
		return &m.index
	}
	if k := m.kinds[kind]; k != nil {
		return &k.index
	}

	return &m.emptyIndex
}
