// Package wallet is a grain whose interface is the gRPC service of pb/wallet.proto.
package wallet

import (
	"context"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wallet/pb"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate protoc --go_out=paths=source_relative:. --go-grpc_out=paths=source_relative:. pb/wallet.proto
//go:generate go tool grainc .

// The JSON API shows the messages with their fields.
//grain:protojson

// Wallet holds one customer's money.
type Wallet interface {
	grains.Keyed[string]
	pb.WalletServer

	// Get is redeclared here to attach the directive.
	//
	//grain:readonly
	Get(context.Context, *emptypb.Empty) (*pb.Balance, error)
}

const (
	// maxCents bounds an entry and a balance, so that no sum overflows.
	maxCents = 1e15
	// keptEntries is the length of the history.
	keptEntries = 100
)

type account struct {
	Cents   int64
	Entries []*pb.Entry // the latest, oldest first
}

type wallet struct {
	grains.Implements[Wallet]
	pb.UnimplementedWalletServer

	account txn.State[account]
}

// Book is one transaction, so a retry with the same idempotency key takes effect once.
func (w *wallet) Book(ctx context.Context, entry *pb.Entry) (*pb.Balance, error) {
	credit := entry.GetCredit().GetCents()
	debit := entry.GetDebit().GetCents()
	if amount := credit + debit; amount <= 0 || amount > maxCents {
		return nil, status.Error(codes.InvalidArgument, "an entry needs a positive credit or debit")
	}

	return txn.AtomicValue(ctx, w, func(ctx context.Context) (*pb.Balance, error) {
		balance := &pb.Balance{}
		err := w.account.Update(ctx, func(a *account) error {
			balance.Cents = a.Cents + credit - debit
			switch {
			case balance.Cents < 0:
				return notEnoughMoney(w.Key())
			case balance.Cents > maxCents:
				return status.Error(codes.OutOfRange, "the wallet is full")
			}

			a.Cents = balance.Cents
			a.Entries = append(a.Entries, entry)
			a.Entries = a.Entries[max(0, len(a.Entries)-keptEntries):]
			return nil
		})
		return balance, err
	})
}

func notEnoughMoney(wallet string) error {
	violation := &errdetails.PreconditionFailure_Violation{Type: "FUNDS", Subject: wallet}
	failure, err := status.New(codes.FailedPrecondition, "not enough money").WithDetails(&errdetails.PreconditionFailure{
		Violations: []*errdetails.PreconditionFailure_Violation{violation},
	})
	if err != nil {
		return err
	}

	return failure.Err()
}

func (w *wallet) Get(ctx context.Context, _ *emptypb.Empty) (*pb.Balance, error) {
	a, err := txn.AtomicValue(ctx, w, w.account.Read)
	if err != nil {
		return nil, err
	}
	return &pb.Balance{Cents: a.Cents}, nil
}

func (w *wallet) History(_ *pb.HistoryRequest, stream grpc.ServerStreamingServer[pb.Entry]) error {
	a, err := txn.AtomicValue(stream.Context(), w, w.account.Read)
	if err != nil {
		return err
	}

	for _, entry := range a.Entries {
		if err := stream.Send(entry); err != nil {
			return err
		}
	}
	return nil
}
