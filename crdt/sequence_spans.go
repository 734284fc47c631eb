package crdt

import "slices"

// This file has the container from which sequences and their indexes are built: a sorted map from ranges of ids (runs) to values.
// It never merges or splits spans on its own. Its users do that, and may change the ends of a span in place if this preserves the
// order.

// span is a run of ids with a value.
type span[V any] struct {
	v V
	Run
}

func (r Run) head() Dot      { return Dot{r.Actor, r.From} }
func (r Run) length() uint64 { return r.To - r.From + 1 }
func (d Dot) run() Run       { return Run{d.Actor, d.Counter, d.Counter} }

// runOf returns the run of n ids that starts at d.
func runOf(d Dot, n int) Run { return Run{d.Actor, d.Counter, d.Counter + uint64(n) - 1} }

func (r *Run) endsBefore(d Dot) bool {
	return r.Actor < d.Actor || r.Actor == d.Actor && r.To < d.Counter
}

// spans is a sorted list of spans that do not overlap. It is divided into pages of up to spansPerPage, so an insertion moves
// few spans. A pointer to a span is valid until the next insertion or removal. Counters are at most maxCounter.
//
// Programs for browsers are compiled without inlining. So the loops here, and those over characters, avoid calls.
type spans[V any] struct {
	first []span[V] // a separate first page saves small deltas an allocation
	rest  [][]span[V]
	n     int
}

const spansPerPage = 64

func (s *spans[V]) page(p int) *[]span[V] {
	if p == 0 {
		return &s.first
	}
	return &s.rest[p-1]
}

// seek finds the first span that does not end before d, or else the end of the last page. It returns the page, the page's
// number, and the index in the page. Both binary searches try the last candidate first.
func (s *spans[V]) seek(d Dot) (page []span[V], p, i int) {
	page = s.first
	for high, mid := len(s.rest), len(s.rest); p < high; mid = (p + high + 1) >> 1 { // the last page is the most likely
		before := s.first
		if mid > 1 {
			before = s.rest[mid-2]
		}

		if r := &before[len(before)-1].Run; r.Actor < d.Actor || r.Actor == d.Actor && r.To < d.Counter {
			page = s.rest[mid-1]
			p = mid
		} else {
			high = mid - 1
		}
	}

	for high, mid := len(page), len(page)-1; i < high; mid = (i + high) >> 1 {
		if r := &page[mid].Run; r.Actor < d.Actor || r.Actor == d.Actor && r.To < d.Counter {
			i = mid + 1
		} else {
			high = mid
		}
	}

	return page, p, i
}

// firstOverlap returns the first span that overlaps r, or nil.
func (s *spans[V]) firstOverlap(r Run) *span[V] {
	if page, _, i := s.seek(Dot{r.Actor, r.From}); i < len(page) && page[i].Actor == r.Actor && page[i].From <= r.To {
		return &page[i]
	}
	return nil
}

// at returns the span that has d, or nil.
func (s *spans[V]) at(d Dot) *span[V] {
	if s.n == 0 {
		return nil
	}
	if page, _, i := s.seek(d); i < len(page) && page[i].Actor == d.Actor && page[i].From <= d.Counter {
		return &page[i]
	}

	return nil
}

// before returns the last span that ends before d, or nil.
func (s *spans[V]) before(d Dot) *span[V] {
	_, p, i := s.seek(d)
	if i == 0 {
		p--
		if p < 0 {
			return nil
		}
		i = len(*s.page(p))
	}

	return &(*s.page(p))[i-1]
}

// last returns the last span. There must be one.
func (s *spans[V]) last() *span[V] {
	page := *s.page(len(s.rest))
	return &page[len(page)-1]
}

// push adds ids that come after all others.
func (s *spans[V]) push(r Run, v V) {
	page := &s.first
	if len(s.rest) > 0 {
		page = &s.rest[len(s.rest)-1]
	}

	if len(*page) < spansPerPage {
		*page = append(*page, span[V]{v, r})
	} else {
		s.rest = append(s.rest, append(make([]span[V], 0, spansPerPage), span[V]{v, r}))
	}

	s.n++
}

// insert adds a span, which must not overlap any existing span.
func (s *spans[V]) insert(r Run, v V) {
	page, p, i := s.seek(r.head())
	if i == len(page) {
		s.push(r, v)
		return
	}

	if len(page) == spansPerPage {
		const half = spansPerPage / 2
		s.rest = slices.Insert(s.rest, p, append(make([]span[V], 0, spansPerPage), page[half:]...))
		*s.page(p) = slices.Delete(page, half, len(page))

		if i >= half {
			p = p + 1
			i = i - half
		}
	}

	page = append(*s.page(p), span[V]{})
	copy(page[i+1:], page[i:])
	page[i] = span[V]{v, r}
	*s.page(p) = page
	s.n++
}

// remove drops the span that has d. There must be one.
func (s *spans[V]) remove(d Dot) {
	_, p, i := s.seek(d)
	page := s.page(p)
	*page = slices.Delete(*page, i, i+1)
	s.n--

	if len(*page) > 0 || len(s.rest) == 0 {
		return
	}

	if p == 0 {
		s.first = s.rest[0]
		p = 1
	}

	s.rest = slices.Delete(s.rest, p-1, p)
}

// all yields the spans in order. None may be inserted or removed meanwhile.
func (s *spans[V]) all(yield func(*span[V]) bool) {
	for p, page := 0, s.first; ; p, page = p+1, s.rest[p] {
		for i := range page {
			if !yield(&page[i]) {
				return
			}
		}

		if p == len(s.rest) {
			return
		}
	}
}

// walk divides r into parts that lie in one span or in none, and calls f with each in order. f may change the list.
func (s *spans[V]) walk(r Run, f func(part Run, in *span[V])) {
	for r.From <= r.To {
		part := r
		in := s.firstOverlap(r)
		switch {
		case in == nil:
		case in.From > r.From:
			part.To = in.From - 1
			in = nil
		default:
			part.To = min(r.To, in.To)
		}

		f(part, in)
		r.From = part.To + 1
	}
}

// inside is like walk, but visits only the parts that lie in a span. outside visits the other parts.
func (s *spans[V]) inside(r Run, f func(part Run, in *span[V])) {
	for r.From <= r.To {
		in := s.firstOverlap(r)
		if in == nil {
			return
		}

		part := Run{r.Actor, max(r.From, in.From), min(r.To, in.To)}
		f(part, in)
		r.From = part.To + 1
	}
}

func (s *spans[V]) outside(r Run, f func(part Run)) {
	s.walk(r, func(part Run, in *span[V]) {
		if in == nil {
			f(part)
		}
	})
}

// covers reports whether each id of r is in a span.
func (s *spans[V]) covers(r Run) bool {
	for in := s.at(r.head()); in != nil; in = s.at(Dot{r.Actor, in.To + 1}) {
		if in.To >= r.To {
			return true
		}
	}

	return false
}

// ids returns the ids of all spans.
func (s *spans[V]) ids() *Context {
	c := &Context{}
	for in := range s.all {
		c.push(in.Run)
	}
	return c
}

// clone copies the list, but not what its values point to.
func (s *spans[V]) clone() spans[V] {
	out := spans[V]{slices.Clone(s.first), slices.Clone(s.rest), s.n}
	for p, page := range out.rest {
		out.rest[p] = slices.Clone(page)
	}
	return out
}
