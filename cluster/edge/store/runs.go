package store

// keySizes is what a store knows of its keys: for each first byte, the size that all keys with it have had. Between two
// such keys that follow each other as numbers there is no other key, so a run of them can be deleted as a range.
type keySizes struct {
	loaded bool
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

// run returns how many of the first records of a batch are one put, or the deletion of one range.
func (s *keySizes) run(batch []Record) (n int) {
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
