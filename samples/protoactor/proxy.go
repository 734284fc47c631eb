package protoactor

import (
	"context"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Proxy returns an actor that stands for a grain, wherever the grain is active. It takes two messages:
//
//   - an Int64Value adds points;
//   - an Empty is answered with the total, as an Int64Value.
//
// If a call fails, a request is answered with the error as a StringValue. Without a sender, the error is logged.
//
// The proxy handles one message at a time, and Score.Add is ordered. So the grain gets each sender's messages in their order.
func Proxy(score Score) *actor.Props {
	return actor.PropsFromFunc(func(c actor.Context) {
		ctx := context.Background() // Without a deadline, each call has the default timeout of 30 seconds.

		switch message := c.Message().(type) {
		case *wrapperspb.Int64Value:
			respond(c, &emptypb.Empty{}, score.Add(ctx, message.Value))
		case *emptypb.Empty:
			total, err := score.Total(ctx)
			respond(c, wrapperspb.Int64(total), err)
		}
	})
}

func respond(c actor.Context, answer any, err error) {
	switch {
	case c.Sender() == nil && err != nil:
		c.Logger().Error("grain call failed", "proxy", c.Self().Id, "error", err)
	case err != nil:
		c.Respond(wrapperspb.String(err.Error()))
	case c.Sender() != nil:
		c.Respond(answer)
	}
}
