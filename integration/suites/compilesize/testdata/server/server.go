// Package server uses silos, clients and the local store of states.
package server

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state/local"
)

// For an embedded type Go compiles a call of each method, and inlines those that it can.
type (
	Silo     struct{ *silo.Silo }
	Monitor  struct{ *silo.Monitor }
	Network  struct{ *silo.Network }
	Disk     struct{ *silo.Disk }
	Client   struct{ *cluster.Client }
	Operator struct{ *cluster.Operator }
	Store    struct{ *local.Store }
)

func Call(ctx context.Context) {
	_, _ = silo.Start(ctx, silo.Config{Network: silo.NewNetwork(), Memory: silo.NewMemory(), Disk: silo.NewDisk()})
	_ = silo.Run(ctx, silo.Config{})
	_ = silo.Serve(ctx, silo.Config{}, silo.HTTP{})
	_, _ = cluster.Connect(ctx, cluster.Config{})
	_, _ = cluster.Operate(ctx, cluster.Config{}, "")
	_, _ = local.Open("")
}
