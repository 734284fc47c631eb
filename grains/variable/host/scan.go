package host

import "github.com/martinelli-go/martinelli/grains/wire"

// scanBatch bounds the keys of unloaded variables that Scan copies at a time, in bytes.
const scanBatch = 16 << 10

// Scan calls each with the variables of a kind that this silo keeps and that hold something, in the order of their keys, until
// each returns false. It begins at the key from. It does not count as a use, so unloaded variables stay unloaded.
//
// Pass resumed for all but the first scan of a series. That saves sorting the variables that were created since the first,
// which may then be missing.
func (h *Host) Scan(kind, from string, resumed bool, each func(key string, state []byte) bool) error {
	k := h.cfg.Kinds[kind].Variable()
	if k == nil {
		return nil
	}

	l := h.lister.own(keysOf, k, kind, true)
	visit := func(key string) bool {
		id := wire.NewID(kind, key)
		v := h.table.peek(id)
		if v == nil || v.empty() || l.keeps != nil && !l.keeps(id) {
			return true
		}

		return each(key, v.State())
	}

	if !resumed {
		h.table.of(kind) // It sorts the new variables in.
	}

	// Listings resume after a key, so the first key is looked up by itself.
	r := request{kind: kind, key: from, resumed: true}
	for more := visit(from); more; {
		more = false
		size := 0
		for i := range l.items(l.find(h.table, r, scanBatch)) {
			if !visit(i.key) {
				break
			}

			r.key = i.key
			size += i.size()
			if size > scanBatch { // find may have left out the unloaded variables after this one.
				more = true
				break
			}
		}
	}

	return h.table.err()
}
