package grpcgrain_test

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/martinelli-go/martinelli/grains/grpcgrain"
)

// countDown is a server-streaming method. A program would pass that of a reference, such as GetWallet(c, "ada").History.
func countDown(from *wrapperspb.Int64Value, out grpc.ServerStreamingServer[wrapperspb.Int64Value]) error {
	for n := from.GetValue(); n > 0; n-- {
		err := out.Send(wrapperspb.Int64(n))
		if err != nil {
			return err
		}
	}

	return nil
}

func ExampleStream() {
	for message, err := range grpcgrain.Stream(context.Background(), countDown, wrapperspb.Int64(3)) {
		if err != nil {
			fmt.Println(err)
			return
		}

		fmt.Println(message.GetValue())
	}

	// Output:
	// 3
	// 2
	// 1
}
