package flow

import "hash/maphash"

// A function of the application may return a different result when an element leaves than when it entered: it may range over a Go
// map, or read the time. This file has the two defenses. Map, FlatMap and Filter remember their results in a memo. Operators that
// group detect the difference, and panic, so that their host recomputes them. Those that do not store the elements of each group,
// such as CountBy and SumBy, detect it with a purityCheck.

// digest identifies an element by a hash of its encoding. It has 128 bits, so collisions are negligible.
type digest [2]uint64

// digester computes the digests of elements.
type digester struct {
	codec codec
	buf   []byte
	// seeds are random, so that an attacker cannot choose elements that collide. They are generated on first use, so that a
	// deterministic simulation can reproduce them.
	seeds [2]maphash.Seed
}

func (d *digester) digest(e any) digest {
	if d.seeds[0] == (maphash.Seed{}) {
		d.seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}
	}

	b := d.codec.Append(d.buf[:0], e)
	if cap(b) <= maxRetainedBuffer {
		d.buf = b
	}

	return digest{maphash.Bytes(d.seeds[0], b), maphash.Bytes(d.seeds[1], b)}
}

// memo remembers the results of a function for each element whose weight is not zero. It does not hold the elements themselves.
type memo struct {
	digester
	entries map[digest]memoEntry
	// onlyEmpty restricts the memo to elements without results. A Filter finds the other elements in its output.
	onlyEmpty bool
	// disabled makes the memo remember nothing. A saved state has no memo, so a restored operator does not know the weights of
	// its input.
	disabled bool
}

type memoEntry struct {
	weight  int64
	results any // the single result, or a resultList
}

// resultList holds the results of an element that has none, or more than one.
type resultList []any

// add changes the weight of an element, and appends its results to out, each with that change. It calls f only if the weight was zero.
func (m *memo) add(out []item, it item, f transform) []item {
	id := m.digest(it.Elem)
	first := len(out)
	entry, known := m.entries[id]
	if !known {
		f(it.Elem, func(result any) { out = append(out, item{result, it.Weight}) })
		if m.disabled || m.onlyEmpty && len(out) > first {
			return out
		}
		entry.results = resultsOf(out[first:])
	} else if list, isList := entry.results.(resultList); isList {
		for _, result := range list {
			out = append(out, item{result, it.Weight})
		}
	} else {
		out = append(out, item{entry.results, it.Weight})
	}

	if m.entries == nil {
		m.entries = make(map[digest]memoEntry)
	}

	entry.weight += it.Weight
	if entry.weight == 0 {
		delete(m.entries, id)
	} else {
		m.entries[id] = entry
	}

	return out
}

// resultsOf returns the value of memoEntry.results. It allocates only for more than one result.
func resultsOf(results []item) any {
	if len(results) == 1 {
		return results[0].Elem
	}

	var list resultList
	for _, it := range results {
		list = append(list, it.Elem)
	}

	return list
}

// purityCheck counts the elements that are in groups, by a hash of each element together with the results of its functions.
type purityCheck struct {
	digester
	counts map[uint64]int64
}

// move records that an element enters or leaves, together with two comparable results of its functions. It returns false if an
// element leaves that has not entered with the same results.
func (c *purityCheck) move(e any, enters bool, first, second any) bool {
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
