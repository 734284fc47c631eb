package host

import (
	"context"
	"errors"
	"math"

	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// StoredPages answers the queries of some nodes without their instances.
type StoredPages interface {
	Has(node string) bool
	// Answer puts about room bytes of entries into q. The reader asks again after any error but ErrStart and a
	// *wire.OperatorError.
	Answer(ctx context.Context, node string, q *wire.Query, room int) error
}

// ErrStart refuses the From of a query.
var ErrStart = errors.New("the start of a page")

// storedPage answers askQuery as an instance would.
func (h *Host) storedPage(ctx context.Context, node string, m *message) *message {
	q := &wire.Query{From: m.Batch, After: m.Last, Size: int(min(max(m.Part, 1), math.MaxInt32))}
	switch err := h.config.Stored.Answer(ctx, node, q, room(h.limit, "", nil)); {
	case errors.Is(err, ErrStart):
		return &message{Type: answerQuery, Last: true, Text: follow.Short(err)}
	case err != nil:
		return refused(err)
	}

	return &message{Type: answerQuery, Entries: q.Entries, To: uint64(q.Total), Last: !q.More}
}
