// Package comments stores comments on wines, with their replies and counts, in linked regions. Each region accepts comments even
// while it is cut off from the others. No page shows a reply without its parent comment, or a wrong count.
package comments

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// All regions share these variables. Each wine has one of each.
var (
	// Comments holds the comments and replies, by id.
	Comments = variable.By[string](variable.Map[string, Comment]("comments", variable.Global))
	// Counts holds the number of comments, so that a list of wines can show it without loading them.
	Counts = variable.By[string](variable.Counter("counts", variable.Global))
)

// ErrNoComment is returned for a reply to a comment that this region does not have.
var ErrNoComment = errors.New("there is no such comment here. Load the page again")

// Comment is a comment on a wine, or a reply to another comment.
type Comment struct {
	ID      string
	Answers string // the id of the parent comment, or empty
	Text    string
	Written time.Time // by the clock of its region
}

// Page is a snapshot of a wine's comments in one region.
type Page struct {
	Count    int64
	Comments []Comment // the oldest first
}

// Wine is the discussion of one wine. Each region has its own grain for it, so the grain keeps no state.
type Wine interface {
	grains.Keyed[string]
	// Comment adds a comment, and returns its id. The argument answers is the id of the parent comment, or empty.
	Comment(ctx context.Context, text, answers string) (string, error)
	// Page returns all comments and their count.
	//
	//grain:readonly
	Page(ctx context.Context) (Page, error)
}

type wine struct {
	grains.Implements[Wine]
}

// Comment is one transaction, so the comment and its count reach each region together. This region already has the parent
// comment, so every other region receives the parent before the reply.
func (w *wine) Comment(ctx context.Context, text, answers string) (string, error) {
	// Regions cannot agree on the next number, so the id is random.
	c := Comment{ID: rand.Text(), Answers: answers, Text: text, Written: time.Now()}
	return txn.AtomicValue(ctx, w, func(ctx context.Context) (string, error) {
		comments := Comments.At(w, w.Key())
		if answers != "" {
			if _, found, err := comments.Get(ctx, answers); err != nil || !found {
				return "", cmp.Or(err, ErrNoComment)
			}
		}

		if err := comments.Set(ctx, c.ID, c); err != nil {
			return "", err
		}

		return c.ID, Counts.At(w, w.Key()).Add(ctx, 1)
	})
}

// Page reads both variables from one snapshot. Two plain reads could show a count without its comment.
func (w *wine) Page(ctx context.Context) (Page, error) {
	return txn.ReadAtomic(ctx, w, func(ctx context.Context) (p Page, _ error) {
		all, err := Comments.At(w, w.Key()).All(ctx)
		if err != nil {
			return p, err
		}

		for _, c := range all {
			p.Comments = append(p.Comments, c)
		}

		slices.SortFunc(p.Comments, func(a, b Comment) int { return cmp.Or(a.Written.Compare(b.Written), cmp.Compare(a.ID, b.ID)) })
		p.Count, err = Counts.At(w, w.Key()).Value(ctx)
		return p, err
	})
}
