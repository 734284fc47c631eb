package flow

import "hash/maphash"

// A function of the application may return another result when an element leaves than when it entered: it may range over a Go map,
// or read the time. This file has the two defenses. Map, FlatMap and Filter remember their results in a memo. Operators that group
// notice the difference, and panic, so that their host computes them again. Those without an index of their groups use a checklist.

// digest identifies an element by a hash of its encoding. It has 128 bits, so collisions are negligible.
type digest [2]uint64

// digester computes the digests of elements.
type digester struct {
	codec codec
	buf   []byte
	// seeds are random, so that nobody can choose elements that collide. They are drawn at the first use, where a simulation replays them.
	seeds [2]maphash.Seed
}

func (d *digester) digest(e any) digest {
	if d.seeds[0] == (maphash.Seed{}) {
		d.seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}
	}

	b := d.codec.Append(d.buf[:0], e)
	if cap(b) <= maxBufferKept {
		d.buf = b
	}

	return digest{maphash.Bytes(d.seeds[0], b), maphash.Bytes(d.seeds[1], b)}
}

// memo remembers the results of a function for each element whose weight is not zero. It does not hold the elements themselves.
type memo struct {
	digester
	of map[digest]memoEntry
	// onlyEmpty has it remember only the elements without results. A Filter finds the others in its output.
	onlyEmpty bool
	// off has it remember nothing. A saved state has no memo, so a restored operator does not know the weights of its input.
	off bool
}

type memoEntry struct {
	weight  int64
	results any // the only result, or a several
}

// several is any number of results other than one.
type several []any

// add changes the weight of an element, and appends its results to out, each with that change. It calls f only if the weight was zero.
func (m *memo) add(out []item, it item, f path) []item {
	id := m.digest(it.Elem)
	first := len(out)
	entry, known := m.of[id]
	if !known {
		f(it.Elem, func(result any) { out = append(out, item{result, it.Weight}) })
		if m.off || m.onlyEmpty && len(out) > first {
			return out
		}
		entry.results = resultsOf(out[first:])
	} else if all, isSeveral := entry.results.(several); isSeveral {
		for _, result := range all {
			out = append(out, item{result, it.Weight})
		}
	} else {
		out = append(out, item{entry.results, it.Weight})
	}

	if m.of == nil {
		m.of = make(map[digest]memoEntry)
	}

	entry.weight += it.Weight
	if entry.weight == 0 {
		delete(m.of, id)
	} else {
		m.of[id] = entry
	}

	return out
}

// resultsOf returns the value of memoEntry.results. It allocates only for more than one result.
func resultsOf(made []item) any {
	if len(made) == 1 {
		return made[0].Elem
	}

	var all several
	for _, it := range made {
		all = append(all, it.Elem)
	}

	return all
}

// checklist counts the elements that are in groups, by a hash of each element together with the results of its functions.
type checklist struct {
	digester
	counts map[uint64]int64
}

// move notes that an element enters or leaves, with two comparable results. It returns false if an element leaves that has not
// entered with the same results.
func (c *checklist) move(e any, enters bool, first, second any) bool {
	type checked struct {
		element       digest
		first, second any
	}

	element := c.digest(e)
	hash := maphash.Comparable(c.seeds[0], checked{element, first, second})
	if c.counts == nil {
		c.counts = make(map[uint64]int64)
	}

	switch n := c.counts[hash]; {
	case enters:
		c.counts[hash] = n + 1
	case n == 0:
		return false
	case n == 1:
		delete(c.counts, hash)
	default:
		c.counts[hash] = n - 1
	}

	return true
}
