package dataflow_test

import (
	"reflect"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// private returns a pointer to an unexported field of the struct that p points to.
func private(p reflect.Value, name string) reflect.Value {
	field := p.Elem().FieldByName(name)
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer())
}

// setFault turns on a switch of package host, in a silo that has read no view and run no process yet.
func setFault(s *silo.Silo, name string) {
	server := private(reflect.ValueOf(s), "impl").Elem().Elem()
	copies := private(server, "copies").Elem()
	feeder := private(copies, "feeder").MethodByName("Load").Call(nil)[0]
	private(private(feeder, "hooks"), name).Elem().SetBool(true)
}

// isLocal reports whether a local instance feeds the copy of a view at p.
func isLocal(t *testing.T, p wire.Place, node string) bool {
	followed, err := wire.Of(p).Follow(t.Context(), node)
	require.NoError(t, err)
	f := reflect.ValueOf(followed)
	switching := private(f, "switching").Interface().(sync.Locker)
	switching.Lock()
	defer switching.Unlock()

	return private(f, "local").Elem().Bool()
}
