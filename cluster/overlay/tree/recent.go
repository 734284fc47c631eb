package tree

// Recent is a map that evicts old keys, for the payloads that a node has seen. It keeps two generations of at most Limit keys
// each.
type Recent[K comparable, V any] struct {
	Limit int

	young, old map[K]V
}

// Get returns the value of a key, unless it has been evicted.
func (r *Recent[K, V]) Get(key K) (value V, found bool) {
	value, found = r.young[key]
	if !found {
		value, found = r.old[key]
	}
	return value, found
}

// Put adds a key to the young generation. If that generation is full, Put first calls Age.
func (r *Recent[K, V]) Put(key K, value V) {
	if len(r.young) >= r.Limit {
		r.Age()
	}
	if r.young == nil {
		r.young = map[K]V{}
	}

	r.young[key] = value
}

// Age forgets the old generation, and makes the young one old. A user that calls it every d keeps each key for d to 2d.
func (r *Recent[K, V]) Age() { r.young, r.old = nil, r.young }
