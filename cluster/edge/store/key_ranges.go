package store

// keySizes lets the browser's store delete consecutive keys as one range, which costs IndexedDB as much as one key. For each
// first byte, it has the size of all keys that have begun with that byte. If they all have one size, no key can lie between
// two keys that differ by one in their last byte. So a range of such keys deletes no other key.
type keySizes struct {
	loaded bool     // Load has noted all stored keys
	of     [256]int // 0: there was none; -1: they differ
}

func (s *keySizes) note(key string) {
	if key == "" {
		return
	}

	if size := &s.of[key[0]]; *size == 0 {
		*size = len(key)
	} else if *size != len(key) {
		*size = -1
	}
}

// rangeLength returns how many records at the start of a batch can be deleted as one range. It returns 1 if the first record
// must be applied by itself.
func (s *keySizes) rangeLength(batch []Record) (n int) {
	if first := batch[0]; !s.loaded || first.Value != nil || len(first.Key) < 2 || s.of[first.Key[0]] != len(first.Key) {
		return 1
	}

	for n = 1; n < len(batch) && batch[n].Value == nil && follows(batch[n].Key, batch[n-1].Key); n++ {
	}

	return n
}

// follows says whether a key differs from another by one more in its last byte.
func follows(key, before string) bool {
	last := len(key) - 1
	return len(key) == len(before) && key[:last] == before[:last] && int(key[last]) == int(before[last])+1
}
