package dataflow

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// MaxPage is the largest size of a page.
const MaxPage = 10_000

// Page is a part of a sorted group.
type Page[E any] struct {
	Items []E
	// Total is the size of the whole group.
	Total int
	// Next is the cursor for the page after the last item, or "" on the last page. It is safe to use in a URL, and contains that
	// item.
	Next string
	// Local reports whether a device has computed the page: see [View.Local].
	Local bool
}

// Page returns up to size items of a flow.OrderBy or flow.StoreBy, fewer if they would not fit into a message. after is "" for
// the first page, and otherwise the Next of the previous page. An item that keeps its position is on exactly one page, whatever
// else changes meanwhile.
//
// Page costs one round trip to the operator, and this node keeps no copy. While the operator starts or moves, Page waits, until
// ctx ends or for a minute. Its other errors are those of a [View]. A process cannot read pages, and session tokens do not cover
// them.
func (g *Group[K, E]) Page(ctx context.Context, after string, size int) (page Page[E], err error) {
	name := g.spec.Name
	kind, _ := g.engine.Hosted(name)
	codec, hosted := wire.NodeCodec[flow.Entry[K, E]](kind)
	switch {
	case g.spec.Op != flow.OpOrderBy:
		return page, fmt.Errorf("view %s has no pages: apply a flow.OrderBy to it", name)
	case !hosted:
		return page, fmt.Errorf("view %s: %w: add the Shared() of its package to this node's Config.Grains", name, wire.ErrNoSuchKind)
	case size < 1 || size > MaxPage:
		return page, fmt.Errorf("view %s: a page of %d items: ask for 1 to %d", name, size, MaxPage)
	}

	from := flow.Entry[K, E]{Key: g.key}
	if after != "" {
		from, err = decodeCursor(codec, after)
		if err != nil || from.Key != g.key {
			return page, fmt.Errorf("view %s: %.40q is not the Next of a page of this group: start again with the first page", name, after)
		}
	}

	// With a query in its context, Follow does not subscribe to the view, but fetches one page and stores the answer in q.
	q := &wire.Query{From: codec.Append(nil, from), After: after != "", Size: size}
	if _, err := g.engine.Follow(wire.WithQuery(ctx, q), name); err != nil {
		return page, err
	}

	page = Page[E]{Items: make([]E, len(q.Entries)), Total: q.Total, Local: g.Local()}
	for i, b := range q.Entries {
		e, err := codec.Decode(b)
		if err != nil {
			return Page[E]{}, fmt.Errorf("view %s: item %d of a page: %w", name, i, err)
		}

		page.Items[i] = e.Value
		if q.More && i == len(q.Entries)-1 {
			page.Next = cursorPrefix + base64.RawURLEncoding.EncodeToString(b)
		}
	}

	return page, nil
}

// cursorPrefix begins every cursor (Page.Next), because an entry's encoding may be empty.
const cursorPrefix = "a"

func decodeCursor[E any](codec wire.Codec[E], next string) (e E, err error) {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(next, cursorPrefix))
	if err != nil {
		return e, err
	}
	return codec.Decode(b)
}
