package label

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync"
)

// The sizes at which pictures are compared: fine (full size), half of that, and coarse.
const (
	fineWidth, fineHeight     = 60, 80
	coarseWidth, coarseHeight = 20, 26
	// The best halfSizeCandidates wines of the coarse comparison are aligned at half size. The best fullSizeCandidates of those
	// are then aligned at full size.
	halfSizeCandidates, fullSizeCandidates = 12, 4
	// maxStartWarps is the maximum number of coarseWarps from which the alignment with one wine starts. From a warp that is
	// slightly off, it may converge on a neighbouring line of text.
	maxStartWarps = 4
	// Radius of the neighbourhood that a value is compared with.
	fineRadius, halfSizeRadius = 5, 4
	// smoothingPasses is how often the half-size picture is blurred. Blurring widens the range from which the alignment
	// converges.
	smoothingPasses = 2
	// certainScore is the correlation above which the search stops, because no other start and no other wine can do better.
	certainScore = 0.8
)

// Threshold is the lowest correlation at which a label counts as known. Distorted pictures of known labels reached at least 0.81
// for photographs, and 0.68 for drawn labels. Pictures of other bottles, or of no bottle, stayed below 0.64.
const Threshold = 0.65

// A Match is the result of recognising an upload.
type Match struct {
	Wine  string  // the best of the known wines; empty only if none was plausible
	Score float64 // correlation with its photograph, 0 to 1
	Known bool    // whether the score reaches [Threshold]
}

// An Index holds the known labels. It is read-only after [New], and safe for concurrent use. It takes about 250 kB per label.
type Index struct {
	wines []string // sorted
	known []entry  // parallel to wines
}

type entry struct {
	fine, halfSize level
	coarse         [][]float32 // a unit vector for each of coarseWarps
}

// coarseWarps are the warps that the coarse comparison tries.
var coarseWarps = func() []warp {
	var out []warp
	for _, degrees := range []float64{-7, -3.5, 0, 3.5, 7} {
		for _, sx := range []float64{0.85, 0.95} {
			for _, sy := range []float64{0.85, 0.95} {
				for _, dx := range []float64{-0.015, 0.015} {
					for _, dy := range []float64{-0.02, 0.02} {
						out = append(out, newWarp(degrees, sx, sy, dx, dy))
					}
				}
			}
		}
	}

	return out
}()

// New indexes one photograph per wine. An error names the wine whose photograph cannot be used, and wraps a [*NotJPEGError] or
// [*SizeError]. It takes about 3 ms per photograph, spread over all CPUs.
func New(photos map[string][]byte) (*Index, error) {
	x := &Index{wines: slices.Sorted(maps.Keys(photos))}
	x.known = make([]entry, len(x.wines))
	errs := make([]error, len(x.wines))
	next := make(chan int)
	var wg sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), len(x.wines)) {
		wg.Go(func() {
			for i := range next {
				x.known[i], errs[i] = newEntry(photos[x.wines[i]])
			}
		})
	}

	for i := range x.wines {
		next <- i
	}

	close(next)
	wg.Wait()

	for i, err := range errs {
		if err != nil {
			return nil, fmt.Errorf("photograph of wine %s: %w", x.wines[i], err)
		}
	}

	return x, nil
}

// Wines returns the number of known labels.
func (x *Index) Wines() int { return len(x.wines) }

func newEntry(photo []byte) (entry, error) {
	thumbnail, err := Reduce(photo)
	if err != nil {
		return entry{}, err
	}

	g := thumbnail.plane()
	e := entry{fine: newKnownLevel(normalizeFine(g)), halfSize: newKnownLevel(normalizeHalfSize(g))}
	for _, w := range coarseWarps {
		e.coarse = append(e.coarse, e.coarseVector(w))
	}

	return e, nil
}

func normalizeFine(g plane) plane { return g.normalized(fineRadius) }
func normalizeHalfSize(g plane) plane {
	p := g.half().normalized(halfSizeRadius)
	for range smoothingPasses {
		p = p.smoothed()
	}
	return p
}

// coarseVector samples, at the coarse size, what an upload with the given warp would show.
func (e *entry) coarseVector(mapping warp) []float32 {
	w := mapping.affine()
	p := e.halfSize.p
	scale := float64(p.h)
	cx, cy := float64(p.w-1)/2, float64(p.h-1)/2
	out := make([]float32, 0, coarseWidth*coarseHeight)
	for y := range coarseHeight {
		v := (float64(y)+0.5)/coarseHeight - 0.5
		for x := range coarseWidth {
			u := ((float64(x)+0.5)/coarseWidth - 0.5) * float64(p.w) / scale
			out = append(out, p.at(float32((w.a*u+w.b*v+w.dx)*scale+cx), float32((w.c*u+w.d*v+w.dy)*scale+cy)))
		}
	}

	return normalizeVector(out)
}

// normalizeVector subtracts the mean and scales to length 1.
func normalizeVector(v []float32) []float32 {
	var sum, squares float64
	for _, x := range v {
		sum += float64(x)
	}

	mean := float32(sum / float64(len(v)))
	for i := range v {
		v[i] -= mean
		squares += float64(v[i]) * float64(v[i])
	}

	if squares > 0 {
		scale := float32(1 / math.Sqrt(squares))
		for i := range v {
			v[i] *= scale
		}
	}

	return v
}

// Match reports which of the known wines the JPEG shows. The error is a [*NotJPEGError] or a [*SizeError]; it is not an error if
// no wine is recognised. Cost for 80 labels: 6 ms when one is recognised, 25 ms when none is.
func (x *Index) Match(jpeg []byte) (Match, error) {
	thumbnail, err := Reduce(jpeg)
	if err != nil {
		return Match{}, err
	}
	return x.Recognize(thumbnail)
}

// Recognize is [Index.Match] for a picture that [Reduce] has reduced. The error
// is [ErrSize] if the thumbnail has the wrong length.
func (x *Index) Recognize(thumbnail Thumbnail) (Match, error) {
	if err := thumbnail.check(); err != nil {
		return Match{}, err
	}

	g := thumbnail.plane()
	halfSize := newLevel(normalizeHalfSize(g))
	fine := newLevel(normalizeFine(g))
	upload := entry{halfSize: halfSize}
	var aligned []candidate
	for _, c := range x.shortlist(upload.coarseVector(newWarp(0, 1, 1, 0, 0))) {
		if !c.align(halfSize, x.known[c.wine].halfSize) {
			continue
		}

		if c.score > certainScore {
			if m := x.refineAtFullSize(fine, c); m.Score > certainScore {
				return m, nil
			}
		}

		aligned = append(aligned, c)
	}

	var best Match
	for _, c := range topCandidates(aligned, fullSizeCandidates) {
		if m := x.refineAtFullSize(fine, c); m.Score > best.Score {
			best = m
		}
	}

	return best, nil
}

// refineAtFullSize refines a candidate at full size.
func (x *Index) refineAtFullSize(upload level, c candidate) Match {
	known := x.known[c.wine].fine
	w, ok := refine(upload, known, c.warp, 5)
	if !ok {
		return Match{}
	}

	s := correlation(upload.p, known.p, w)
	return Match{Wine: x.wines[c.wine], Score: s, Known: s >= Threshold}
}

// candidate is a known wine, with the warp that maps the upload onto it and the score of that match.
type candidate struct {
	wine   int
	starts [maxStartWarps]scoredWarp // the warps from which the alignment starts, best first
	warp   warp
	score  float64
}

// scoredWarp is an index into coarseWarps, with the upload's similarity to the known photograph under that warp.
type scoredWarp struct {
	number int
	score  float32
}

// keepIfBest keeps v if it is among the best so far.
func (c *candidate) keepIfBest(v scoredWarp) {
	for i := range c.starts {
		if v.score > c.starts[i].score {
			c.starts[i], v = v, c.starts[i]
		}
	}
}

// align sets the warp to the best that the refinement finds from one of c.starts, and reports whether there is any.
func (c *candidate) align(upload, known level) bool {
	c.score = 0
	for _, v := range c.starts {
		w, ok := refine(upload, known, coarseWarps[v.number], 10)
		if !ok {
			continue
		}

		if s := correlation(upload.p, known.p, w); s > c.score {
			c.warp = w
			c.score = s
		}

		if c.score > certainScore {
			break
		}
	}

	return c.score > 0
}

// topCandidates returns the n candidates with the highest scores, best first.
func topCandidates(all []candidate, n int) []candidate {
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.wine, b.wine))
	})
	return all[:min(n, len(all))]
}

// shortlist returns the wines that are most similar to the upload in the coarse comparison.
func (x *Index) shortlist(upload []float32) []candidate {
	all := make([]candidate, len(x.known))
	for i := range x.known {
		c := candidate{wine: i}
		for k := range c.starts {
			c.starts[k].score = -2
		}

		for number, v := range x.known[i].coarse {
			c.keepIfBest(scoredWarp{number, dot(upload, v)})
		}

		c.score = float64(c.starts[0].score)
		all[i] = c
	}

	return topCandidates(all, halfSizeCandidates)
}

func dot(a, b []float32) float32 {
	b = b[:len(a)]
	var s0, s1, s2, s3 float32
	i := 0
	for ; i+4 <= len(a); i += 4 {
		s0 += a[i] * b[i]
		s1 += a[i+1] * b[i+1]
		s2 += a[i+2] * b[i+2]
		s3 += a[i+3] * b[i+3]
	}

	for ; i < len(a); i++ {
		s0 += a[i] * b[i]
	}

	return s0 + s1 + s2 + s3
}
