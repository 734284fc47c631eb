package churn

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Sold counts the sales of each product.
var Sold = variable.By[int64](variable.Counter("sold"))

// Returned counts the returns of each product.
var Returned = variable.By[int64](variable.Counter("returned"))

// Buyer changes a variable in a transaction.
type Buyer interface {
	grains.Keyed[int64]
	// Buy adds one to the sales of a product.
	Buy(ctx context.Context, product int64) error
}

type buyer struct{ grains.Implements[Buyer] }

func (b *buyer) Buy(ctx context.Context, product int64) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error { return Sold.At(b, product).Add(ctx, 1) })
}
