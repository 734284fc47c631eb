package hosts

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// CheckDeletion says why a variable cannot be deleted.
func (s *Hosts) CheckDeletion(id wire.ID) error {
	switch k := s.Kinds[id.Kind()].Variable(); {
	case k == nil:
		return fmt.Errorf("variables of %.100s: %w: add the Shared() of its package to Config.Grains", id.Kind(), wire.ErrNoSuchKind)
	case !k.Family:
		return fmt.Errorf("%s is a variable without keys, and could never be used again. Remove its elements: %w", id.Kind(), wire.ErrUnsupported)
	case !s.Blocks.Deletes():
		return fmt.Errorf("a silo has a release that cannot delete variables. Finish the upgrade, or remove that silo: %w", wire.ErrUnsupported)
	}
	return variables.CheckID(id)
}

// DeleteVariable implements wire.VariableDeleter. It returns when this silo has applied the deletion.
func (s *Hosts) DeleteVariable(ctx context.Context, id wire.ID) error {
	if err := s.CheckDeletion(id); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()
	reply, err := s.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Erase{Grain: id, Variable: true})})
	if err == nil {
		s.Variables.Committed(id, reply.Applied)
		err = s.Shelf.Group.WaitApplied(ctx, reply.Applied)
	}
	if err != nil {
		return fmt.Errorf("deleting variable %v: %s. Delete it again: %w", id, wire.WithoutFate(err.Error()), wire.ErrUnknown)
	}
	return nil
}
