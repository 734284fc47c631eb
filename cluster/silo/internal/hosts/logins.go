package hosts

import (
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Directory returns the principals that linked regions share, or nil if the application has no global variable.
func (s *Hosts) Directory() *logins.Directory {
	if s.Kinds[builtin.Logins].Variable() == nil {
		return nil
	}
	return &logins.Directory{
		Region: s.Regions, Place: wire.NewPlace(&s.Engine), Secrets: s.Regions.Settings.Secrets,
		IsDeleted: s.Variables.IsDeleted, Delete: s.DeleteVariable,
	}
}
