package consensus

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// withShutdown makes a raft future fail with raft.ErrRaftShutdown when shutdown is closed. At shutdown, raft never answers the
// entries that it has queued for its log or for the state machine, so their waiters would block forever. Raft's futures have a
// field ShutdownCh for this purpose, which raft sets only for other kinds of future. withShutdown sets it by reflection. Call it
// before any goroutine waits for the future.
func withShutdown[F raft.Future](future F, shutdown chan struct{}) F {
	v := reflect.ValueOf(future)
	if v.Kind() == reflect.Pointer && v.Elem().Kind() == reflect.Struct {
		if field := v.Elem().FieldByName("ShutdownCh"); field.IsValid() && field.CanSet() && field.Type() == reflect.TypeOf(shutdown) {
			field.Set(reflect.ValueOf(shutdown))
		}
	}

	return future
}
