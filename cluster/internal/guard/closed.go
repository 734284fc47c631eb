package guard

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// Closed says why only silos read a view, whatever rules and hooks say. It goes by the name, because the view may be of
// another silo's build.
func Closed(view string) error {
	if strings.HasPrefix(view, txn.SagaPrefix) && slices.Contains([]string{".states", ".listed", ".runs"}, path.Ext(view)) {
		return fmt.Errorf("only silos read the index %s. Use List of the saga: %w", view, wire.ErrDenied)
	}
	return nil
}

// ClosedVariable says why only silos use a variable, whatever rules and hooks say.
func ClosedVariable(id wire.ID) error {
	if builtin.Is(id.Kind()) {
		return fmt.Errorf("only silos use the variables of %s: %w", id.Kind(), wire.ErrDenied)
	}
	return nil
}
