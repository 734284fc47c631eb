package regions

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn"
)

// A post is a transaction on variables that all regions write again and again. So its dots and counts must stay apart from those
// of other regions, and of the same region before a restore.

func onlyPosts(writes []*write) []*write {
	return slices.DeleteFunc(slices.Clone(writes), func(wr *write) bool { return !wr.isPost })
}

// post commits a post. It often closes an earlier one that its region has.
func (w *world) post(p *linked.Process) {
	wr := &write{isPost: true}
	if model.OneIn(2) {
		wr.closes = pickRecent(onlyPosts(w.writesOf(p.Cluster)))
	}
	w.register(p, wr, model.Pick(1, 2))

	w.perform(p, "post", wr, func(ctx context.Context) error {
		return txn.Atomic(ctx, p, func(ctx context.Context) error {
			err := cmp.Or(w.addNotes(ctx, p, wr), w.posts.On(p).Add(ctx, wr.id), w.open.On(p).Add(ctx, wr.id), w.count.On(p).Add(ctx, 1))
			if err != nil || wr.closes == nil {
				return err
			}

			return w.open.On(p).Remove(ctx, wr.closes.id)
		})
	})
}

// board is what one read shows of the posts. The ids are sorted.
type board struct {
	posts, open []int64
	count       int64
}

// boardOf returns the board that some writes add up to.
func boardOf(writes []*write) (b board) {
	posts := onlyPosts(writes)
	for _, wr := range posts {
		b.posts = append(b.posts, wr.id)
		if !slices.ContainsFunc(posts, func(other *write) bool { return other.closes == wr }) {
			b.open = append(b.open, wr.id)
		}
	}

	slices.Sort(b.posts)
	slices.Sort(b.open)
	b.count = int64(len(posts))

	return b
}

func (b board) equals(other board) bool {
	return b.count == other.count && slices.Equal(b.posts, other.posts) && slices.Equal(b.open, other.open)
}

func (b board) String() string {
	return fmt.Sprintf("the %d posts %v, of which %v are open", b.count, b.posts, b.open)
}

func (w *world) readBoard(ctx context.Context, p *linked.Process) (board, error) {
	posts, err := w.posts.On(p).All(ctx)
	if err != nil {
		return board{}, err
	}

	open, err := w.open.On(p).All(ctx)
	if err != nil {
		return board{}, err
	}

	count, err := w.count.On(p).Value(ctx)

	return board{slices.Sorted(posts), slices.Sorted(open), count}, err
}

// readPosts checks that txn.ReadAtomic shows what its region had at one moment of the call. checkArrivals has checked that
// each such state is whole and causally complete.
func (w *world) readPosts(p *linked.Process) {
	before := w.writesOf(p.Cluster)

	var got board
	err := w.do(p, "read the posts", "atomically", func(ctx context.Context) (err error) {
		got, err = txn.ReadAtomic(ctx, p, func(ctx context.Context) (board, error) { return w.readBoard(ctx, p) })
		return err
	})
	if err != nil {
		return
	}

	after := w.writesOf(p.Cluster)
	for end := len(before); end <= len(after); end++ {
		if got.equals(boardOf(after[:end])) {
			return
		}
	}

	w.Fail("causality", "%v reads %v. Its region had %v before, and has %v now", p.Run, got, boardOf(before), boardOf(after))
}
