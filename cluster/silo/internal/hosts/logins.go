package hosts

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Directory returns the logins.Directory, which gives a person the same principal in all linked regions. It is nil if the
// application has no global variable, that is, no variable that regions share.
func (s *Hosts) Directory() *logins.Directory {
	if s.Kinds[builtin.Logins].Variable() == nil {
		return nil
	}

	return &logins.Directory{
		Region: s.Regions, Place: wire.NewPlace(&s.Engine), Secrets: s.Regions.Settings.Secrets,
		IsDeleted: s.Variables.IsDeleted, IsTagDeleted: s.Variables.IsTagDeleted,
		Delete: s.DeleteVariable, IsCurrent: s.isCurrent, AskRegions: s.Regions.AskRegions,
	}
}

// isCurrent reports whether a read of the variable reflects all that this silo's replica of ledger 0 has applied.
func (s *Hosts) isCurrent(ctx context.Context, variable wire.ID) bool {
	pos := s.Ledgers.Ledger.Pos()
	readPos, err := s.Variables.ReadAt(ctx, variable, pos, func(wire.Object) {})
	return err == nil && readPos >= pos
}
