package emit

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// sagas writes a call of txn.SagaKinds for each saga, as arguments of the slices.Concat in Shared. Each saga gets the codecs
// of all signals of the package, and its table of errors.
func (e *emitter) sagas() {
	table := "nil"
	if len(e.m.Errors) > 0 {
		table = "errorTable"
	}
	for _, s := range e.m.Sagas {
		args := []string{s.Name, e.storedCodec(s.Data, s.History), table}
		for _, signal := range e.m.Signals {
			args = append(args, fmt.Sprintf("%s.Codec(%s)", signal.Name, e.storedCodec(signal.Value, signal.History)))
		}
		e.p("%s.SagaKinds(%s),", e.use(load.Module+"/txn", "txn"), strings.Join(args, ", "))
	}
}
