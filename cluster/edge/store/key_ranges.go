package store

// keySizes lets the browser's store delete consecutive keys as one range, which costs IndexedDB as much as one key. For each
// first byte, it records the length of the keys that begin with that byte. If they all have the same length, no key can lie
// between two keys that differ by one in their last byte. So a range of such keys deletes no other key.
type keySizes struct {
	loaded      bool     // Load has passed all stored keys to record
	byFirstByte [256]int // 0: no key has been seen; -1: the lengths differ
}

func (s *keySizes) record(key string) {
	if key == "" {
		return
	}

	if size := &s.byFirstByte[key[0]]; *size == 0 {
		*size = len(key)
	} else if *size != len(key) {
		*size = -1
	}
}

// rangeLength returns how many records at the start of a batch can be deleted as one range. It returns 1 if the first record
// must be applied by itself.
func (s *keySizes) rangeLength(batch []Record) (n int) {
	if first := batch[0]; !s.loaded || first.Value != nil || len(first.Key) < 2 || s.byFirstByte[first.Key[0]] != len(first.Key) {
		return 1
	}

	for n = 1; n < len(batch) && batch[n].Value == nil && follows(batch[n].Key, batch[n-1].Key); n++ {
	}

	return n
}

// follows reports whether key equals previous, except that its last byte is greater by one.
func follows(key, previous string) bool {
	last := len(key) - 1
	return len(key) == len(previous) && key[:last] == previous[:last] && int(key[last]) == int(previous[last])+1
}
