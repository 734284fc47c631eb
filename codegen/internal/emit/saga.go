package emit

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// writeSagas writes a call of txn.SagaKinds for each saga, as arguments of the slices.Concat in Shared. Each saga gets the codecs
// of all signals (txn.Signal) of the package, and the package's table of errors.
func (e *emitter) writeSagas() {
	table := "nil"
	if len(e.m.Errors) > 0 {
		table = "errorTable"
	}

	for _, s := range e.m.Sagas {
		args := []string{s.Name, e.storedCodec(s.Data, s.History), table}
		for _, signal := range e.m.Signals {
			args = append(args, fmt.Sprintf("%s.Codec(%s)", signal.Name, e.storedCodec(signal.Value, signal.History)))
		}
		e.p("%s.SagaKinds(%s),", e.txn(), strings.Join(args, ", "))
	}
}

// sharedWithDependencies returns the call of Shared in Grains, with the values for txn.Dependency if there are any. Shared builds
// the kinds of the sagas again on each call, so each result of Grains has its own values. names are from depNames.
func (e *emitter) sharedWithDependencies(names []string) string {
	var values []string
	for n, d := range e.m.Deps {
		if d.ForSteps {
			e.importNames[names[n]] = true // The parameter must not hide a package that is imported later.
			values = append(values, fmt.Sprintf("%s.Provide[%s](%s)", e.txn(), e.typ(d.Type), names[n]))
		}
	}

	if len(values) == 0 {
		return "Shared()"
	}

	return fmt.Sprintf("%s.WithDependencies(Shared(), %s)", e.txn(), strings.Join(values, ", "))
}

func (e *emitter) txn() string { return e.use(load.Module+"/txn", "txn") }
