package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Send mails a letter. The whole cluster makes five attempts per second for each tenant, and the other runs wait on disk.
var Send = txn.Saga("send",
	txn.Call(send, nil).RateLimit(5, time.Second).LimitBy(func(l *Letter) string { return l.Tenant }))

// Letter is a message of one tenant.
type Letter struct{ Tenant string }

func send(ctx context.Context, _ grains.Caller, _ *Letter) error {
	return mail(ctx, "letter")
}
