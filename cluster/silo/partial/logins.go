package partial

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// LoginsKind is the name of the global family (one that all regions share) in which Silo.Logins is stored.
const LoginsKind = builtin.Logins

// Directory gives a person the same principal in all regions.
type Directory = logins.Directory

// SharedLogins is the contents of a Directory at one moment.
type SharedLogins = logins.Shared

// newDirectory mirrors hosts.Hosts.Directory.
func (s *Silo) newDirectory() *Directory {
	return &Directory{
		Region: s.Regions, Place: wire.NewPlace(s.Engine), Secrets: s.Regions.Settings.Secrets,
		IsDeleted: s.Variables.IsDeleted, IsTagDeleted: s.Variables.IsTagDeleted,
		Delete: deleter{s}.DeleteVariable, IsCurrent: s.isCurrent, AskRegions: s.Regions.AskRegions,
	}
}

func (s *Silo) isCurrent(ctx context.Context, variable wire.ID) bool {
	pos := s.Ledger.Pos()
	readPos, err := s.Variables.ReadAt(ctx, variable, pos, func(wire.Object) {})

	return err == nil && readPos >= pos
}
