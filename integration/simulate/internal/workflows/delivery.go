package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Delivery is the data of a run of Deliver.
type Delivery struct {
	Host   string
	Broken bool // the run pauses until that is repaired
	Sent   int  // counts the attempts whose changes were kept
}

// The limits of each host.
const SendsPerSecond, SendsAtOnce = 5, 2

// Deliver is one Call with both limits.
var Deliver = txn.Saga("deliver",
	txn.Call(send, recall).Retry(0, 100*time.Millisecond).PauseOnFailure().
		RateLimit(SendsPerSecond, time.Second).ConcurrencyLimit(SendsAtOnce).LimitBy(hostOf))

func hostOf(d *Delivery) string { return d.Host }

func send(ctx context.Context, _ grains.Caller, d *Delivery) error {
	d.Sent++
	if err := request(ctx, d.Host); err != nil || !d.Broken {
		return err
	}
	return txn.Final(ErrDeclined)
}

func recall(ctx context.Context, _ grains.Caller, d *Delivery) error { return request(ctx, d.Host) }
