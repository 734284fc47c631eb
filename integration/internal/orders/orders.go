// Package orders has grains whose interfaces are gRPC services. integration/suites/routers/grpc tests them.
//
// To generate package pb again, put protoc and its two plugins on the path, and run:
//
//	protoc --go_out=paths=source_relative:. --go-grpc_out=paths=source_relative:. pb/orders.proto
package orders

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/grpcgrain"
	"github.com/martinelli-go/martinelli/integration/internal/orders/pb"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc -ts grain_gen.ts -openapi openapi.json .

//grain:protojson

// Orders embeds a whole service.
type Orders interface {
	grains.Keyed[int64]
	pb.OrdersServer
}

// Feed declares some methods of a service, and passes their calls on to Orders.
//
//grain:grpc
type Feed interface {
	grains.Keyed[string]
	FollowOrders(ctx context.Context, script *pb.Script) iter.Seq2[*pb.Order, error]
	Fail(ctx context.Context, script *pb.Script) (*emptypb.Empty, error)
	//grain:durable
	Enqueue(ctx context.Context, order *pb.Order) error
}

// Plain has a method of Orders, but its errors keep no status.
type Plain interface {
	grains.Keyed[int64]
	Place(ctx context.Context, order *pb.Order) (*pb.Order, error)
}

// ErrClosed is a status that is a sentinel too.
var ErrClosed = status.Error(codes.Unavailable, "the shop is closed")

// SoldOut is an error struct with a status of its own.
type SoldOut struct{ Item string }

func (e *SoldOut) Error() string { return e.Item + " is sold out" }

// GRPCStatus is called by status.FromError.
func (e *SoldOut) GRPCStatus() *status.Status { return status.New(codes.ResourceExhausted, "sold out") }

// Failure returns the error that a script names.
func Failure(name string) error {
	detailed := func(message, card string) error {
		failure, _ := status.New(codes.NotFound, message).WithDetails(&pb.Order{Payment: &pb.Order_Card{Card: card}})
		return failure.Err()
	}

	return map[string]error{
		"status":   detailed("no such order: 100% größer", "visa"),
		"wrapped":  fmt.Errorf("look up: %w", detailed("no such order", "visa")),
		"sentinel": ErrClosed,
		"struct":   &SoldOut{"tea"},
		"huge":     detailed(strings.Repeat("ä", 100_000), strings.Repeat("x", 100_000)),
		"binary":   status.Error(codes.DataLoss, "\xff"),
		"address":  status.Error(codes.Internal, "cannot reach 10.1.2.3:5432"),
		"plain":    errors.New("no status"),
	}[name]
}

type orders struct {
	grains.Implements[Orders]
	pb.UnimplementedOrdersServer

	placed txn.State[int32]
}

// Place returns the order, with the number of calls in its counts.
//
//grain:pipelined
func (o *orders) Place(ctx context.Context, order *pb.Order) (*pb.Order, error) {
	return txn.AtomicValue(ctx, o, func(ctx context.Context) (*pb.Order, error) {
		return order, o.placed.Update(ctx, func(placed *int32) error {
			*placed++
			order.Counts = map[string]int32{"placed": *placed}
			return nil
		})
	})
}

func (o *orders) Describe(ctx context.Context, _ *emptypb.Empty) (*pb.Order, error) {
	placed, err := txn.AtomicValue(ctx, o, o.placed.Read)
	return &pb.Order{OrderId: o.Key(), Counts: map[string]int32{"placed": placed}}, err
}

// Fail fails inside a transaction, and returns a nil message if it does not.
func (o *orders) Fail(ctx context.Context, script *pb.Script) (*emptypb.Empty, error) {
	if script.GetFailure() == "slow" {
		time.Sleep(5 * time.Second)
	}

	return nil, txn.Atomic(ctx, o, func(context.Context) error { return Failure(script.GetFailure()) })
}

// List ignores the errors of Send, as careless servers do.
func (o *orders) List(script *pb.Script, stream grpc.ServerStreamingServer[pb.Order]) error {
	for n := range script.GetCount() {
		_ = stream.Send(&pb.Order{OrderId: int64(n)})
	}
	return Failure(script.GetFailure())
}

type feed struct{ grains.Implements[Feed] }

func (f *feed) FollowOrders(ctx context.Context, script *pb.Script) iter.Seq2[*pb.Order, error] {
	return grpcgrain.Stream(ctx, GetOrders(f, script.GetOrder().GetOrderId()).List, script)
}

func (f *feed) Fail(ctx context.Context, script *pb.Script) (*emptypb.Empty, error) {
	return GetOrders(f, script.GetOrder().GetOrderId()).Fail(ctx, script)
}

func (f *feed) Enqueue(ctx context.Context, order *pb.Order) error {
	_, err := GetOrders(f, order.GetOrderId()).Place(ctx, order)
	return err
}

type plain struct{ grains.Implements[Plain] }

func (*plain) Place(_ context.Context, order *pb.Order) (*pb.Order, error) { return order, nil }
