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

// Closed returns an error if only silos may read a view, regardless of rules and hooks. It decides by the name alone, because the
// view may belong to another silo's build.
func Closed(view string) error {
	if strings.HasPrefix(view, txn.SagaPrefix) && slices.Contains([]string{".states", ".listed", ".runs"}, path.Ext(view)) {
		return fmt.Errorf("only silos read the index %s. Use List of the saga: %w", view, wire.ErrDenied)
	}
	return nil
}

// ClosedVariable returns an error if only silos may use a variable, regardless of rules and hooks.
func ClosedVariable(id wire.ID) error {
	if builtin.Is(id.Kind()) {
		return fmt.Errorf("only silos use the variables of %s: %w", id.Kind(), wire.ErrDenied)
	}
	return nil
}
