package shop

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the feature of gRPC services: a grain that stores protobuf messages, and returns statuses.

//grain:protojson

// Registry keeps rounds as protobuf messages.
//
//grain:grpc
type Registry interface {
	grains.Keyed[string]
	// Register stores a round. It returns the code AlreadyExists for one that it has.
	Register(ctx context.Context, round *wrapperspb.Int64Value) error
	//grain:readonly
	Rounds(ctx context.Context) ([]*wrapperspb.Int64Value, error)
}

type registry struct {
	grains.Implements[Registry]
	rounds txn.State[[]*wrapperspb.Int64Value]
}

func (r *registry) Register(ctx context.Context, round *wrapperspb.Int64Value) error {
	isSame := func(stored *wrapperspb.Int64Value) bool { return stored.GetValue() == round.GetValue() }

	return txn.Atomic(ctx, r, func(ctx context.Context) error {
		return r.rounds.Update(ctx, func(rounds *[]*wrapperspb.Int64Value) error {
			if slices.ContainsFunc(*rounds, isSame) {
				return status.Error(codes.AlreadyExists, "the round is registered")
			}

			*rounds = append(*rounds, round)
			return nil
		})
	})
}

func (r *registry) Rounds(ctx context.Context) ([]*wrapperspb.Int64Value, error) {
	return txn.AtomicValue(ctx, r, r.rounds.Read)
}

func registries() []probe.Feature {
	return []probe.Feature{{Name: "gRPC services", Want: probe.Each, Write: registerRound, Read: registeredRounds}}
}

// registerRound registers a round twice, so that the second call must bring a status back. A round may be written again after a
// failure, so the first call may do so too.
func registerRound(ctx context.Context, u probe.Use) error {
	registry := GetRegistry(u, u.Key)
	round := wrapperspb.Int64(u.Round())

	err := registry.Register(ctx, round)
	if err == nil {
		err = registry.Register(ctx, round)
	}

	switch {
	case err == nil:
		return fmt.Errorf("the round %d was registered twice", u.Round())
	case status.Code(err) == codes.AlreadyExists:
		return nil
	default:
		return err
	}
}

func registeredRounds(ctx context.Context, u probe.Use) ([]int64, error) {
	messages, err := GetRegistry(u, u.Key).Rounds(ctx)

	var rounds []int64
	for _, message := range messages {
		rounds = probe.With(rounds, message.GetValue())
	}

	return rounds, err
}
