package host

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// hooksOf returns the hooks of the present run of a *silo.Silo, which has no way to pass them on.
func hooksOf(silo any) *hooks {
	return &(*Copies)(reflect.ValueOf(silo).Elem().FieldByName("copies").UnsafePointer()).feeder.Load().hooks
}

// NeverLocal switches off the local computation of a silo that has read no view yet.
func NeverLocal(silo any) { hooksOf(silo).neverLocal = true }

// Unfence switches off the fence of a silo that has run no process yet.
func Unfence(silo any) { hooksOf(silo).unfenced = true }

// IsLocal says whether a local station feeds the copy of a view at p.
func IsLocal(t *testing.T, p wire.Place, node string) bool {
	followed, err := wire.Of(p).Follow(t.Context(), node)
	require.NoError(t, err)
	f := followed.(*follower)
	f.switching.Lock()
	defer f.switching.Unlock()
	return f.local
}
