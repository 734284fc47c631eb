package host

import (
	"context"
	"errors"
	"math"

	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// StoredPages answers the queries of the nodes whose pages silos keep on disk (flow.StoreBy), without an operator instance.
type StoredPages interface {
	Has(node string) bool
	// Answer puts entries into q, up to about the given number of bytes. The reader retries after any error except ErrStart and a
	// *wire.OperatorError.
	Answer(ctx context.Context, node string, q *wire.Query, maxBytes int) error
}

// ErrStart means that the From of a query is not a valid start of a page.
var ErrStart = errors.New("the start of a page")

// storedPage answers requestQuery as an instance would.
func (h *Host) storedPage(ctx context.Context, node string, m *message) *message {
	q := &wire.Query{From: m.Batch, After: m.Last, Size: int(min(max(m.Part, 1), math.MaxInt32))}
	switch err := h.config.Stored.Answer(ctx, node, q, maxBatchBytes(h.limit, "", nil)); {
	case errors.Is(err, ErrStart):
		return &message{Type: answerQuery, Last: true, Text: follow.Short(err)}
	case err != nil:
		return refusalFor(err)
	}

	return &message{Type: answerQuery, Entries: q.Entries, To: uint64(q.Total), Last: !q.More}
}
