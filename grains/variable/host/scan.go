package host

import (
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// scanBatch bounds the keys that Scan copies at a time, in bytes.
	scanBatch = 16 << 10
	// maxScanUnsorted is the number of unsorted variables (family.unsorted) up to which Scan sorts them itself. Merging them into
	// the table's list takes a pass over all other variables.
	maxScanUnsorted = 256
)

// Scan calls each with the non-empty variables of a kind that this silo holds, in key order, until each returns false. It starts
// at the key from. It does not count as a use, so unloaded variables stay unloaded.
func (h *Host) Scan(kind, from string, each func(key string, state []byte) bool) error {
	k, err := kindOf(h.cfg.Kinds, kind)
	if err != nil {
		return err
	}

	l := h.lister.restrictToHeld(keyListing, k, kind, true)
	visit := func(key string) bool {
		id := wire.NewID(kind, key)
		v := h.table.peek(id)
		if v == nil || v.empty() || l.include != nil && !l.include(id) {
			return true
		}

		return each(key, v.State())
	}

	// Listings resume after a key, so the first key is looked up separately.
	for keys := []string{from}; len(keys) > 0; keys = l.keysAfter(h.table, kind, keys[len(keys)-1]) {
		for _, key := range keys {
			if !visit(key) {
				return h.table.err()
			}
		}
	}

	return h.table.err()
}

// keysAfter returns the next batch of keys, sorted. It may include variables that the listing would filter out.
func (l listingSpec) keysAfter(t *table, kind, after string) (keys []string) {
	// A resumed listing may lack the newest variables. Those include old ones that another silo has just handed over.
	newest := t.unsortedKeys(kind, after)

	size := 0
	for i := range l.items(l.find(t, request{kind: kind, key: after, resumed: true}, scanBatch)) {
		keys = append(keys, i.key)
		size += i.size()

		if size > scanBatch { // find may have left out the unloaded variables after this one.
			end, _ := slices.BinarySearch(newest, i.key)
			newest = newest[:end]

			break
		}
	}

	return mergeSorted(keys, newest, strings.Compare)
}

// unsortedKeys returns, in order, the keys greater than after that are not yet in the table's sorted list.
func (t *table) unsortedKeys(kind, after string) (keys []string) {
	var unsorted []*variable
	t.mu.RLock()
	if f := t.kinds[kind]; f != nil {
		unsorted = f.unsorted
	}
	t.mu.RUnlock()

	if len(unsorted) > maxScanUnsorted {
		t.sortedOf(kind) // It merges them into the sorted list.
		return nil
	}

	for _, v := range unsorted {
		if v.id.Key() > after {
			keys = append(keys, v.id.Key())
		}
	}
	slices.Sort(keys)

	return slices.Compact(keys)
}
