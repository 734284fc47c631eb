package front

import (
	"maps"
	"slices"
)

// contents holds a variable as JSON, and its changes since the last flush. It has either a value, a sequence (a text or a list) or
// elements.
type contents struct {
	value, flushed string

	sequence sequenceContents
	replaced bool // the sequence was replaced since the last flush

	counts     map[string]int // a count for each element, because several dots or encodings may have the same JSON
	netChanges map[string]int // +1 for elements added since the last flush, and -1 for removed ones; nil before the first flush
	sum        digest         // an order-independent hash of the contents at the last flush

	bytes   int
	release func() // releases the memory that was charged
}

func newContents() contents {
	return contents{counts: map[string]int{}, release: func() {}}
}

// size estimates the memory of the contents, and of the state behind them.
func (c *contents) size() int { return c.bytes + 2*len(c.value) }

// charge counts the current size against the reader's memory quota.
func (c *contents) charge(d *Data) error {
	c.release()
	c.release = func() {}
	release, err := d.chargeMemory(c.size())
	if err == nil {
		c.release = release
	}

	return err
}

// clear removes all elements.
func (c *contents) clear() {
	for e, count := range c.counts {
		c.add(e, -count)
	}
}

// elementBytes is the approximate memory that an element uses, in addition to its JSON and its encoding.
const elementBytes = 128

// add adds n to the count of an element. It ignores "".
func (c *contents) add(element string, n int) {
	if element == "" {
		return
	}

	before := c.counts[element]
	if c.netChanges != nil && before <= 0 && before+n > 0 {
		c.netChanges[element]++
	} else if c.netChanges != nil && before > 0 && before+n <= 0 {
		c.netChanges[element]--
	}

	c.counts[element] += n
	if before+n == 0 {
		delete(c.counts, element)
	}

	c.bytes += n * (elementBytes + 2*len(element))
}

// all returns the value, or an array of the elements, sorted by their JSON.
func (c *contents) all() []byte {
	if c.sequence != nil {
		return c.sequence.all()
	}
	if c.value != "" {
		return []byte(c.value)
	}

	return array(slices.Sorted(maps.Keys(c.counts)))
}

// whole returns the first update of a watcher. The contents must be flushed.
func (c *contents) whole() Update { return c.sum.whole(c.all()) }

// change is the result of a flush. It has either elements or splices (edits of a sequence), or whole is set because only the whole
// value describes the change.
type change struct {
	added, removed, splices []string
	whole                   bool
	update                  Update // zero if whole is set
}

// flush returns what has changed since the last flush, or nil.
func (c *contents) flush() *change {
	switch {
	case c.sequence != nil:
		var splices []string
		splices, c.sum = c.sequence.flush()
		if c.replaced {
			c.replaced = false
			return &change{whole: true}
		}

		if len(splices) == 0 {
			return nil
		}

		return c.spliceChange(splices)
	case c.value != "":
		if c.value == c.flushed {
			return nil
		}
		c.flushed, c.sum = c.value, digestOf(c.value)
		return &change{whole: true}
	case c.netChanges == nil:
		c.netChanges = map[string]int{}
		for e := range c.counts {
			c.sum += digestOf(e)
		}
		return &change{whole: true}
	}

	diff := netChange(c.netChanges)
	c.netChanges = map[string]int{}
	if len(diff.added)+len(diff.removed) == 0 {
		return nil
	}

	c.sum += digestOf(diff.added...) - digestOf(diff.removed...)
	return diff.withUpdate(c.sum)
}

func (c *contents) spliceChange(splices []string) *change {
	return &change{splices: splices, update: c.sum.update(Object{}.Raw("splices", array(splices)))}
}

// netChange returns the elements with a positive count as added, and those with a negative one as removed.
func netChange(net map[string]int) *change {
	c := new(change)
	for _, e := range slices.Sorted(maps.Keys(net)) {
		if net[e] > 0 {
			c.added = append(c.added, e)
		} else if net[e] < 0 {
			c.removed = append(c.removed, e)
		}
	}

	return c
}

// withUpdate sets the update for a change of elements, and returns c. sum is the digest of the contents after the change.
func (c *change) withUpdate(sum digest) *change {
	c.update = sum.change(c.added, c.removed)
	return c
}
