package experiment

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var errLostReply = fmt.Errorf("the reply was lost: %w", grains.ErrUnknown)

// radio is the phones' connection. It loses replies to writes that the cluster has made. It reports each loss at once: a
// network that drops the message would cost a timeout.
type radio struct {
	wire.Engine
	random *rand.Rand
	loss   int // per cent
	lost   int
}

func (r *radio) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	err := r.Engine.Mutate(ctx, variable, op)
	if err == nil && r.random.IntN(100) < r.loss {
		r.lost++
		return errLostReply
	}
	return err
}
