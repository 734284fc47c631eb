package host

import (
	"errors"
	"log/slog"

	onDisk "github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ReadStopped calls each with every stored chunk of every variable in the store of a stopped silo, and returns the states on
// which those variables depend. Joining the chunks of a variable yields its state. A chunk is valid only during the call.
//
// Opening a store modifies it, to recover from a crash, so dir should be a copy.
func ReadStopped(dir string, actor crdt.Actor, log *slog.Logger, each func(id wire.ID, chunk []byte) error) (Seen, error) {
	s, err := openStore(Config{Dir: dir, FS: onDisk.OS, Actor: actor, Logger: log})
	if err != nil {
		return Seen{}, err
	}

	seen, err := s.seen()
	if err == nil {
		err = s.chunks(variablesFrom, each)
	}

	return seen, errors.Join(err, s.close())
}
