package consensus

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// endWith makes a future of raft end with raft.ErrRaftShutdown when over is closed. At shutdown, raft never answers the
// entries that it has queued for its log or for the state machine, so their waiters would block for ever. Raft's futures
// have a field ShutdownCh for this purpose, which raft sets only for other kinds of future. endWith sets it by reflection.
// Call it before anybody waits for the future.
func endWith[F raft.Future](future F, over chan struct{}) F {
	v := reflect.ValueOf(future)
	if v.Kind() == reflect.Pointer && v.Elem().Kind() == reflect.Struct {
		if field := v.Elem().FieldByName("ShutdownCh"); field.IsValid() && field.CanSet() && field.Type() == reflect.TypeOf(over) {
			field.Set(reflect.ValueOf(over))
		}
	}

	return future
}
