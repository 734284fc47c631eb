package eval

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains/variable/copies"
)

// A Live runs a query over the copy of a variable's rows that the queries on a node share (rows.go). It keeps only the matching
// rows of its page and some extra matches that follow, and counts the others. When removals have used up the extra matches, it
// scans the copy again, and keeps twice as many. So it scans at most log n times, unless it falls behind the copy's changes.

const (
	// extraRows is how many matches beyond its page a query keeps at first.
	extraRows = 32
	// scanRows is how many rows a scan takes between two checks of its context.
	scanRows = 1024
)

// Live is a query over the copy that [Query.Copy] has asked for. One goroutine at a time may use it.
type Live struct {
	// Result is nil until the first update.
	*Result
	// Pace throttles the query. It is called before work is done, with the amount as [Query.Work] estimates it, and may block.
	// Reserve is called periodically while the result grows, and its error stops the update. Both may be nil.
	Pace    func(ctx context.Context, work int)
	Reserve func() error

	query  *Query
	asJSON bool
	window int
}

// NewLive returns a query that has seen no rows. asJSON is as in [Query.Copy].
func (q *Query) NewLive(asJSON bool) *Live {
	return &Live{query: q, asJSON: asJSON, window: q.size + extraRows}
}

// Update applies all changes that a reader has not taken yet, and reports whether the page may have changed. It evaluates the
// query outside the lock of the copy, and stops when ctx ends.
func (l *Live) Update(ctx context.Context, r *copies.Reader) (affected bool, err error) {
	for mustRescan := false; ; mustRescan = true {
		var all []string
		var changes []any
		needsScan := false
		if err := r.Next(func(f copies.Form, since []any, complete bool) {
			changes = since
			needsScan = mustRescan || !complete
			if needsScan {
				all = slices.Clone(f.(*rows).all)
			}
		}); err != nil {
			return false, err
		}

		if needsScan {
			return true, l.scan(ctx, all)
		}

		var change []Row
		for _, c := range changes {
			change = append(change, c.([]Row)...)
		}

		if change == nil {
			return false, nil
		}

		if l.Pace != nil {
			l.Pace(ctx, l.query.Work(change))
		}

		affected, err = l.apply(ctx, change)
		if err != nil || l.hasPage() {
			return affected, err
		}

		l.window *= 2
	}
}

// Scan evaluates the query over rows that are not a part of a shared copy.
func (l *Live) Scan(ctx context.Context, f copies.Form) error { return l.scan(ctx, f.(*rows).all) }

func (l *Live) scan(ctx context.Context, all []string) error {
	change := make([]Row, 0, min(len(all), scanRows))
	for {
		if l.Pace != nil {
			bytes := 0
			for _, row := range all {
				bytes += len(row)
			}
			l.Pace(ctx, l.query.work(len(all), bytes))
		}

		l.Result = &Result{query: l.query, mergesEqualKeys: l.asJSON && !l.query.byKey, window: l.window}
		for part := range slices.Chunk(all, scanRows) {
			change = change[:0]
			for _, row := range part {
				change = append(change, Row{Elem: row, Weight: 1})
			}

			if _, err := l.apply(ctx, change); err != nil {
				return err
			}
		}

		if l.hasPage() { // This is false only if many rows have the key of the cursor.
			return nil
		}

		l.window *= 2
	}
}

// apply is Result.Apply for rows that the copy has checked.
func (l *Live) apply(ctx context.Context, change []Row) (affected bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if l.Reserve == nil {
		return l.match(change, nil)
	}

	affected, err = l.match(change, func(int) error { return l.Reserve() })
	if err == nil && l.matchBytes >= reserveIntervalBytes {
		err = l.Reserve()
	}

	return affected, err
}
