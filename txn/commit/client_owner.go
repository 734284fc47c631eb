package commit

import (
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Owner identifies who may use the ids of a client number: to run transactions under them, to have them forgotten, and to ask for
// their outcomes. The zero Owner stands for everybody.
type Owner [16]byte

func decodeOwner(f wire.Field) (none Owner, _ error) {
	_, b := f.Raw()
	if len(b) != len(none) || Owner(b) == none {
		return none, fmt.Errorf("%w: an owner of %d bytes", errMalformed, len(b))
	}
	return Owner(b), nil
}
