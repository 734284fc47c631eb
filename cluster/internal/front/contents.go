package front

import (
	"maps"
	"slices"
)

// contents is a variable as JSON, and how it has changed since the last flush. It has a value, a sequence or elements.
type contents struct {
	value, flushed string

	sequence sequenceContents
	replaced bool // the sequence is not that of the last flush

	counts map[string]int // of each element: several dots or encodings may look alike
	net    map[string]int // +1 for those that have come since the last flush, and -1 for those that have gone; nil before the first
	sum    digest

	bytes   int
	release func() // the memory that was charged
}

func newContents() contents {
	return contents{counts: map[string]int{}, release: func() {}}
}

// size estimates the memory of the contents, and of the state behind them.
func (c *contents) size() int { return c.bytes + 2*len(c.value) }

// charge counts the present size against the memory of the reader.
func (c *contents) charge(d *Data) error {
	c.release()
	c.release = func() {}
	release, err := d.hold(c.size())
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

// elementBytes is about what an element takes in memory, besides its text and its encoding.
const elementBytes = 128

// add counts an element n times more. It ignores "".
func (c *contents) add(element string, n int) {
	if element == "" {
		return
	}

	before := c.counts[element]
	if c.net != nil && before <= 0 && before+n > 0 {
		c.net[element]++
	} else if c.net != nil && before > 0 && before+n <= 0 {
		c.net[element]--
	}

	c.counts[element] += n
	if before+n == 0 {
		delete(c.counts, element)
	}

	c.bytes += n * (elementBytes + 2*len(element))
}

// all returns the value, or the elements in the order of their texts.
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

// change is what a flush has found. It has elements or splices, or says that only the whole value describes it.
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

		return c.spliced(splices)
	case c.value != "":
		if c.value == c.flushed {
			return nil
		}
		c.flushed, c.sum = c.value, digestOf(c.value)
		return &change{whole: true}
	case c.net == nil:
		c.net = map[string]int{}
		for e := range c.counts {
			c.sum += digestOf(e)
		}
		return &change{whole: true}
	}

	found := netChange(c.net)
	c.net = map[string]int{}
	if len(found.added)+len(found.removed) == 0 {
		return nil
	}

	c.sum += digestOf(found.added...) - digestOf(found.removed...)
	return found.encoded(c.sum)
}

func (c *contents) spliced(splices []string) *change {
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

// encoded sets the update of a change of elements. Sum is the digest of the contents after it.
func (c *change) encoded(sum digest) *change {
	c.update = sum.change(c.added, c.removed)
	return c
}
